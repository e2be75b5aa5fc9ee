import { setTimeout } from 'node:timers/promises'
import { expect, test } from 'vitest'
import type { Inside } from './inside.ts'
import { startAll } from './site.ts'

// It needs a machine that has nothing else to do for two minutes, so it runs only with SERVERS=30 in the environment.
const count = Number(process.env['SERVERS'] ?? 0)

const isConnected = ({ node }: Inside, count: number): boolean =>
  node.stats()['connections'] === count - 1 && node.list('device_state').length === count

const doubts = ({ events }: Inside): unknown[] => events.filter(({ type, detail }) => type === 'member' && detail.to !== 'alive')

test.runIf(count > 0)(
  'thirty servers that start together with one address connect with each other, and suspect none',
  async (t) => {
    const options = Array.from({ length: count }, (_, index) => ({ name: `server${index}` }))
    const servers = await startAll(t, options)
    await Promise.all(servers.map((each, index) => each.run(({ node }, key) => node.set('device_state', key, 'INUSE'), `PJSIP/${index}`)))
    await Promise.all(servers.map((each) => each.until(isConnected, count)))
    await setTimeout(20_000)
    expect((await Promise.all(servers.map((each) => each.run(doubts)))).flat()).toEqual([])
  },
  400_000,
)
