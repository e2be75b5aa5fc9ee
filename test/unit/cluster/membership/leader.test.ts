import { VirtualCluster } from 'lampfield/testing'
import { describe, expect, test } from 'vitest'
import { waitUntilAllAlive } from '../../../support/virtual-wait.ts'

describe('leader() with a quorum', () => {
  test.for([1, 2, 3])(
    'is never the youngest server when its partition heals (seed %i)',
    async (seed) => {
      const cluster = new VirtualCluster({ seed })
      const servers = await cluster.add(3)
      const { node, name } = servers[2]!
      await waitUntilAllAlive(cluster)
      cluster.hub.partition([name])
      await cluster.pass(10_000)
      for (const server of servers) await server.node.set('device_state', server.name, 'INUSE')
      await cluster.pass(1000)

      const leaders = new Set<string | undefined>()
      cluster.hub.heal()
      await cluster.clock.advance(10_000, () =>
        leaders.add(node.leader('device_state', { servers: 3 })?.name),
      )
      expect(leaders).toContain('server1')
      expect(leaders).not.toContain(name)
    },
  )
})
