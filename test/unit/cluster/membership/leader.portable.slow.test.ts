import { describe, expect, test } from 'vitest'
import { FaithfulCluster } from '../../../support/virtual-cluster.ts'
import { waitUntil, waitUntilAllAlive } from '../../../support/virtual-wait.ts'

describe('leader() with a quorum', () => {
  test.for([1, 2, 3])(
    'is never the youngest server when its partition heals (seed %i)',
    async (seed) => {
      const cluster = new FaithfulCluster({ seed })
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

describe('leader() after a stall of the leader', () => {
  const db = 'shared_db'

  async function startServers(count: number, seed = 1) {
    const cluster = new FaithfulCluster({ seed })
    const servers = await cluster.add(count, { channels: [db] })
    await cluster.pass(10_000)

    const leaderName = servers[0]!.node.leader(db)!.name
    const leader = servers.find(({ name }) => name === leaderName)!
    const isLeading = (): boolean => leader.node.leader(db)?.status === 'self'
    return { cluster, leader, isLeading, others: servers.filter((server) => server !== leader) }
  }

  test.for([1, 2, 3])(
    'names it again only once it has the writes of its successor, who has stepped down (seed %i)',
    async (seed) => {
      const { cluster, leader, isLeading, others } = await startServers(3, seed)
      cluster.hub.pause(leader.name)
      await cluster.pass(5000)
      const successor = others.find(({ node }) => node.leader(db)?.status === 'self')!
      await successor.node.set(db, 'job/report', 'done')
      await cluster.pass(1000)

      // The application's own code continues before any timer of the node.
      expect(leader.node.leader(db)).toBeUndefined()
      cluster.hub.resume(leader.name)
      await waitUntil(cluster, isLeading, 3000, 1)

      expect(leader.node.get(db, 'job/report')).toBe('done')
      expect(successor.node.leader(db)?.name).toBe(leader.name)
    },
  )

  test.for([2200, 2400, 2600, 2800])(
    'names it again soon after %i ms, whether or not its connections were closed',
    async (stallMs) => {
      const { cluster, leader, isLeading } = await startServers(3)
      cluster.hub.pause(leader.name)
      await cluster.pass(stallMs)
      cluster.hub.resume(leader.name)

      await waitUntil(cluster, isLeading, 1500, 10)
    },
  )

  test.for([
    { count: 1, stallMs: 60_000 },
    { count: 3, stallMs: 1500 },
  ])('keeps naming it among $count servers after $stallMs ms', async ({ count, stallMs }) => {
    const { cluster, leader, isLeading } = await startServers(count)
    cluster.hub.pause(leader.name)
    await cluster.pass(stallMs)

    expect(isLeading()).toBe(true)
    cluster.hub.resume(leader.name)
    expect(await cluster.until(() => !isLeading(), 3000, 10)).toBeUndefined()
  })

  test('names it again if it now reaches a server only through a relay', async () => {
    const { cluster, leader, isLeading, others } = await startServers(3)
    cluster.hub.pause(leader.name)
    await cluster.pass(6000)
    cluster.hub.cut(leader.name, others[0]!.name)
    cluster.hub.resume(leader.name)

    await waitUntil(cluster, isLeading, 5000, 100)
  })

  test('names it again if the others have died meanwhile', async () => {
    const { cluster, leader, isLeading, others } = await startServers(3)
    cluster.hub.pause(leader.name)
    await cluster.pass(6000)
    cluster.hub.partition(others.map(({ name }) => name))
    cluster.hub.resume(leader.name)

    await waitUntil(cluster, isLeading, 10_000, 100)
  })
})
