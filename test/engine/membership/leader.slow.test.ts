import type { VirtualServer } from 'lampfield/testing'
import { describe, expect, test } from 'vitest'
import type { VirtualLan } from '../../../src/testing/virtual-lan.ts'
import { keepOnlyHeaders } from '../../support/sync-faults.ts'
import { addServers, FaithfulCluster } from '../../support/virtual-cluster.ts'
import { waitUntil, waitUntilAllAlive } from '../../support/virtual-wait.ts'

describe('leader() with a quorum', () => {
  test.for([1, 2, 3])(
    'is never the youngest server when its partition heals (seed %i)',
    async (seed) => {
      const cluster = new FaithfulCluster({ seed })
      const servers = await cluster.add(3)
      const { node, name } = servers[2]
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

describe('a leader with a quorum that returns', () => {
  const db = 'shared_db'

  /** `server1` is the leader. `prepare` can change the network before any server starts. */
  async function startServers(count: number, seed: number, prepare?: (hub: VirtualLan) => void) {
    const cluster = new FaithfulCluster({ seed })
    prepare?.(cluster.hub)
    const [leader] = await addServers(cluster, 1, { channels: [db, 'device_state'] })
    await cluster.pass(100)
    const peers = ['server1', 'server2', 'server3']
    const others = await cluster.add(count - 1, { channels: [db, 'device_state'], peers })
    await cluster.pass(10_000)

    const isLeading = (): boolean => leader.node.leader(db, { servers: count })?.status === 'self'
    expect(isLeading()).toBe(true)
    return { cluster, leader, others, isLeading }
  }

  async function recordJob({ node }: VirtualServer): Promise<void> {
    await node.set(db, 'job/report', 'done')
    await node.set('device_state', 'PJSIP/alice', 'INUSE')
  }

  const recordsOn = ({ node }: VirtualServer): string =>
    `${node.get(db, 'job/report')} ${node.get('device_state', 'PJSIP/alice')}`

  /** Returns what the leader shows whenever it leads, checked after each task of the simulation. */
  async function observe(
    { cluster, leader, isLeading }: Awaited<ReturnType<typeof startServers>>,
    ms: number,
  ): Promise<string[]> {
    const seen = new Set<string>()
    await cluster.clock.advance(ms, () => void (isLeading() && seen.add(recordsOn(leader))))
    return [...seen]
  }

  test.for([1, 2, 3])('leads only with the writes of the others (seed %i)', async (seed) => {
    const servers = await startServers(3, seed)
    const { cluster, leader, others } = servers
    cluster.hub.partition([leader.name])
    await cluster.pass(6000)
    await recordJob(others[0]!)
    await cluster.pass(1000 * cluster.random())

    cluster.hub.heal()
    expect(await observe(servers, 3000)).toEqual(['done INUSE'])
  })

  test.for([1, 2, 3])(
    'leaves a LAN without a leader for under a second (seed %i)',
    async (seed) => {
      const { cluster, leader } = await startServers(5, seed)
      cluster.hub.partition([leader.name])
      await cluster.pass(10_000 + 1000 * cluster.random())
      const hasLeader = (): boolean =>
        cluster.servers.some(({ node }) => node.leader(db, { servers: 5 })?.status === 'self')

      cluster.hub.heal()
      let gapMs = 0
      for (let elapsedMs = 0; elapsedMs < 4000; elapsedMs += 10) {
        await cluster.pass(10)
        if (!hasLeader()) gapMs += 10
      }
      expect(gapMs).toBeLessThan(1000)
    },
  )

  test('waits for the writes of a majority that it reaches only through a relay', async () => {
    const servers = await startServers(5, 1, (hub) => {
      for (const name of ['server3', 'server4', 'server5']) hub.cut('server1', name)
    })
    const { cluster, others } = servers
    for (const { name } of others.slice(1)) cluster.hub.cut('server2', name)
    await cluster.pass(30_000)
    expect(servers.isLeading()).toBe(false)
    await recordJob(others[2]!)

    cluster.hub.heal()
    for (const { name } of others.slice(1)) cluster.hub.cut('server1', name)
    expect(await observe(servers, 10_000)).toEqual(['done INUSE'])
  })

  test('does not count a relayed server after a sync that left its writes missing', async () => {
    const servers = await startServers(4, 1)
    const { cluster, leader, others } = servers
    keepOnlyHeaders(leader)

    // The outage is too short for the leader to drop any feed.
    cluster.hub.partition([leader.name])
    for (const { node } of others) leader.network.disconnect(node.peer)
    await recordJob(others[2]!)
    await cluster.pass(300)

    cluster.hub.heal()
    for (const { name } of others.slice(1)) cluster.hub.cut(leader.name, name)
    others[1]!.kill({ power: true })
    expect(await observe(servers, 10_000)).toEqual([])
  })

  test('does not wait for a far server that stalls too', async () => {
    const { cluster, leader, others, isLeading } = await startServers(3, 1, (hub) => {
      hub.line(['server3'], { roundTripMs: 40 })
    })
    cluster.hub.pause(leader.name)
    await cluster.pass(20_000)
    await recordJob(others[0]!)
    cluster.hub.pause('server3')
    await cluster.pass(500)

    cluster.hub.resume(leader.name)
    await waitUntil(cluster, isLeading, 1500)
    expect(recordsOn(leader)).toBe('done INUSE')
  })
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
