import { describe, test } from 'vitest'
import type { Inside } from '../../support/server-process.ts'
import { startAll } from '../../support/servers.ts'

// It needs a machine that has nothing else to do for two minutes, so it runs only with SERVERS=30
// in the environment.
const count = Number(process.env['SERVERS'] ?? 0)

const isConnected = ({ node }: Inside, count: number): boolean =>
  node.stats()['connections'] === count - 1 && node.list('device_state').length === count

describe('thirty servers', () => {
  test.runIf(count > 0)(
    'converge when they start together with one seed',
    async (t) => {
      const options = Array.from({ length: count }, (_, index) => ({ name: `server${index}` }))
      const servers = await startAll(t, options)
      await Promise.all(
        servers.map((each, index) =>
          each.run(({ node }, key) => node.set('device_state', key, 'INUSE'), `PJSIP/${index}`),
        ),
      )
      await Promise.all(servers.map((each) => each.until(isConnected, count)))
      for (const each of servers) await each.until(async ({ node }) => (await node.check()).agreed)
    },
    400_000,
  )
})
