import { describe, expect, test } from 'vitest'
import type { Inside } from '../../support/server-process.ts'
import { Server, startAll } from '../../support/servers.ts'

const count = 100_000

/** Sets all entries, in steps as short as those of a busy server. */
async function setAll({ node }: Inside, count: number, state: string): Promise<void> {
  for (let number = 0; number < count; number += 1) {
    void node.set('device_state', `PJSIP/phone-${number}`, state as 'INUSE')
    if (number % 50 === 0) await new Promise((resolve) => setImmediate(resolve))
  }
}

const hasAll = ({ node }: Inside, count: number, state: string): boolean =>
  node.channels()[0]!.keys === count &&
  node.get('device_state', `PJSIP/phone-${count - 1}`) === state

describe('a cluster with 100,000 entries', () => {
  test('works in short turns of the event loop', async (t) => {
    const servers = await startAll(t, [{}, {}])
    const [author, copy] = servers as [Server, Server]
    const expectShortSteps = async (phase: string): Promise<void> => {
      const work = await Promise.all(
        servers.map((server) => server.run((inside) => inside.takeWork())),
      )
      process.stderr.write(
        `${phase}: the longest turns did ${work.map(({ longest, total }) => `${longest} of ${total}`).join(', ')}\n`,
      )
      expect(work.at(-1)!.total).toBeGreaterThan(count)
      // Each entry takes 19 operations or more, so no turn handles much more than a tenth of them.
      for (const { longest } of work) expect(longest).toBeLessThan(2 * count)
    }
    for (const server of servers) await server.run((inside) => inside.countWork())
    await author.run(setAll, count, 'INUSE')
    await copy.until(hasAll, count, 'INUSE')
    await expectShortSteps('new entries')
    for (const state of ['RINGING', 'BUSY', 'RINGING']) await author.run(setAll, count, state)
    await copy.until(hasAll, count, 'RINGING')
    await expectShortSteps('compaction')
    const peers = await author.run(({ node }) => node.addresses())
    const late = await Server.start(t, { peers })
    servers.push(late)
    await late.run((inside) => inside.countWork())
    await late.until(hasAll, count, 'RINGING')
    await expectShortSteps('a new server')
  })
})
