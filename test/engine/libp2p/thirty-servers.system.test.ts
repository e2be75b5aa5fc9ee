import { describe, test } from 'vitest'
import type { ProcessContext } from '../../support/server-process.ts'
import { startCluster } from '../../support/servers.ts'

// This test needs an otherwise idle machine for two minutes, so it runs only with SERVERS=30 set.
const count = Number(process.env['SERVERS'] ?? 0)

const isFullyConnected = ({ node }: ProcessContext, count: number): boolean =>
  node.stats()['connections'] === count - 1 && node.list('device_state').length === count

describe('thirty servers', () => {
  test.runIf(count > 0)(
    'converge when they start together with one seed',
    async (t) => {
      const options = Array.from({ length: count }, (_, index) => ({
        name: `server${index}`,
        clusterKey: new Uint8Array(32),
      }))
      const servers = await startCluster(t, options)
      await Promise.all(
        servers.map((server, index) =>
          server.run(({ node }, key) => node.set('device_state', key, 'INUSE'), `PJSIP/${index}`),
        ),
      )
      await Promise.all(servers.map((server) => server.until(isFullyConnected, count)))
      for (const server of servers) {
        await server.until(async ({ node }) => (await node.check()).agreed)
      }
    },
    400_000,
  )
})
