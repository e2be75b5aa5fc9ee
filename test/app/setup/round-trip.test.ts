/** Tests what the setup says when no state travels to Asterisk and back. */
import { expect, test, vi } from 'vitest'
import { ApiClient } from '../../../src/app/api/client/client.ts'
import { verifyRoundTrip } from '../../../src/app/setup/asterisk/verify/round-trip.ts'

const settings = {
  mode: 'bridge',
  name: 'lampfield',
  sipListen: { host: '127.0.0.70', port: 5070 },
  asterisk: { host: '127.0.0.1', port: 5060 },
} as const

test.for([
  ['absent', true],
  ['starting', true],
  ['catching up', true],
  ['refused', false],
  ['in step', false],
] as const)('a link that stays %s may be banned by fail2ban: %s', async ([link, mayBeBanned]) => {
  const client = new ApiClient('unused')
  const status = { sipListen: '127.0.0.70:5070', link, roundTrip: false, problems: [] }
  vi.spyOn(client, 'request').mockResolvedValue(status)

  const timeouts = { timeoutMs: 1, refusalTimeoutMs: 1 }
  const problems = await verifyRoundTrip(client, settings, timeouts, new AbortController().signal)

  expect(problems[0]).toBe('Asterisk has not reported its states.')
  expect(problems.join().includes('"fail2ban-client unban 127.0.0.70"')).toBe(mayBeBanned)
})
