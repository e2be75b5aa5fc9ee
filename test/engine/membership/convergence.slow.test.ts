/**
 * Checks that any connected cluster converges, whatever its topology.
 * `simulation/generators/topologies` tests this with random histories, and
 * `engine/libp2p/convergence.system.test.ts` with real nodes.
 */
import type { VirtualCluster, VirtualServer } from 'lampfield/testing'
import { describe, expect, test, vi } from 'vitest'
import { fullTest } from '../../support/full-level.ts'
import { atFullLevel, roundsAtLevel, sizeAtLevel } from '../../support/level.ts'
import { type Tuple } from '../../support/tuple.ts'
import { addServers, FaithfulCluster } from '../../support/virtual-cluster.ts'
import { waitUntil } from '../../support/virtual-wait.ts'

const serverNames = (first: number, last: number): string[] =>
  Array.from({ length: last - first + 1 }, (_, index) => `server${first + index}`)
const seesDeviceOf = ({ node }: VirtualServer, { name }: VirtualServer): boolean =>
  node.get('device_state', name) !== undefined
const allSeeEachOther = (servers: readonly VirtualServer[]): boolean =>
  servers.every((viewer) => servers.every((server) => seesDeviceOf(viewer, server)))
const publishOwnDevice = ({ node, name }: VirtualServer): Promise<void> =>
  node.set('device_state', name, 'INUSE')
const startAndPublish = (server: VirtualServer): Promise<void> =>
  server.start({ prepare: () => publishOwnDevice(server) })

/** Returns a live list of the device states that disappear from any of the servers from now on. */
function recordLostStates(servers: readonly VirtualServer[]): string[] {
  const lostStates: string[] = []
  for (const { node, name } of servers) {
    node.addEventListener(
      'change',
      ({ detail }) =>
        void (detail.after === undefined && lostStates.push(`${name} lost ${detail.key}`)),
    )
  }
  return lostStates
}

/**
 * Starts `count` servers, where only the pairs accepted by `isEdge` can connect. `isEdge` gets
 * zero-based indexes, the smaller one first.
 */
async function startGraph<Count extends number>(
  count: Count,
  isEdge: (a: number, b: number) => boolean,
  isForwarding = true,
): Promise<[VirtualCluster, ...Tuple<VirtualServer, Count>]> {
  const cluster = new FaithfulCluster({ seed: 1 })
  cluster.hub.isForwarding = isForwarding
  const names = serverNames(1, count)
  for (const [a, from] of names.entries()) {
    for (const [b, to] of names.entries()) {
      if (!isEdge(Math.min(a, b), Math.max(a, b))) cluster.hub.firewall(from, to)
    }
  }
  const servers = await addServers(cluster, count)
  for (const server of cluster.servers) void publishOwnDevice(server)
  return [cluster, ...servers]
}

/**
 * Starts a head office and branches that each have one server behind NAT. Every server publishes a
 * device named after itself.
 */
async function startBranches<Offices extends number, Branches extends number>(
  officeCount: Offices,
  branchCount: Branches,
  roundTripMs = 40,
) {
  const cluster = new FaithfulCluster({ seed: 1 })
  const wanLinks = serverNames(officeCount + 1, officeCount + branchCount).map((name) =>
    cluster.hub.line([name], { nat: true, roundTripMs }),
  )
  const offices = await addServers(cluster, officeCount)
  const branches = await addServers(cluster, branchCount, { peers: ['server1'] })
  for (const server of cluster.servers) void publishOwnDevice(server)
  await cluster.pass(20_000)
  expect(allSeeEachOther(cluster.servers)).toBe(true)
  return { cluster, offices, branches, wanLink: wanLinks[0]! }
}

describe('a partly connected cluster', () => {
  test.for([7, ...atFullLevel(18)])(
    'converges over the one link between two sites of %i (invariants 1 and 14)',
    async (size) => {
      const cluster = new FaithfulCluster({ seed: 1 })
      const [firstSite, secondSite] = [serverNames(1, size), serverNames(size + 1, 2 * size)]
      const wanLink = cluster.hub.line(secondSite)
      wanLink.isOut = true
      for (const a of firstSite) {
        for (const b of secondSite) {
          if (a !== firstSite[0] || b !== secondSite[0]) cluster.hub.firewall(b, a)
          cluster.hub.firewall(a, b)
        }
      }
      await cluster.add(size)
      await cluster.add(1, { peers: ['server1'] })
      await cluster.add(size - 1)
      const { servers } = cluster
      for (const server of servers) void publishOwnDevice(server)
      await cluster.pass(10_000)
      wanLink.isOut = false
      await waitUntil(cluster, () => allSeeEachOther(servers), 15_000, 100)
      const lostStates = recordLostStates(servers)
      // Wait for the cluster to catch up. Gossipsub needs 250 ms to change its mesh, and anything
      // published in that time is fetched hop by hop, after each heartbeat of its author.
      await cluster.pass(250 + 3 * 200 * size)
      for (const writer of [servers[size - 1]!, servers.at(-1)!]) {
        void writer.node.set('device_state', writer.name, 'RINGING')
        await cluster.pass(200)
        for (const { node } of servers) {
          expect(node.get('device_state', writer.name)).toBe('RINGING')
        }
      }
      await cluster.pass(30_000)
      expect(lostStates).toEqual([])
      expect(
        new Set(
          servers.map(({ node }) => node.leader('device_state', { servers: 2 * size })?.name),
        ),
      ).toEqual(new Set(['server1']))
    },
  )

  const ringSize = sizeAtLevel({ gate: 7, full: 13 })

  test.for<[string, number, (a: number, b: number) => boolean]>([
    ['a chain of 7', 7, (a, b) => b === a + 1],
    [`a ring of ${ringSize}`, ringSize, (a, b) => b === a + 1 || b - a === ringSize - 1],
    ['a star of 20', 20, (a) => a === 0],
    ...atFullLevel<[string, number, (a: number, b: number) => boolean]>(
      ['a tree of 15', 15, (a, b) => a === (b - 1) >> 1],
      [
        'two full groups of 12 with one link',
        24,
        (a, b) => a < 12 === b < 12 || (a === 5 && b === 17),
      ],
    ),
  ])(
    'converges by anti-entropy alone in %s (invariants 1, 5 and 10)',
    async ([, count, isEdge]) => {
      const [cluster, ...servers] = await startGraph(count, isEdge, false)
      await waitUntil(cluster, () => allSeeEachOther(servers), 40_000, 100)
      await cluster.pass(5000)
      const lostStates = recordLostStates(servers)
      const statuses = new Set<string>()
      for (const { node } of servers) {
        node.addEventListener('member', ({ detail }) => statuses.add(detail.to))
      }
      const last = servers.at(-1)!
      void last.node.set('device_state', last.name, 'RINGING')
      await cluster.pass(30_000)
      expect([lostStates, [...statuses]]).toEqual([[], []])
      for (const { node } of servers) expect(node.get('device_state', last.name)).toBe('RINGING')
      last.kill({ power: true })
      const others = servers.slice(0, -1)
      await waitUntil(
        cluster,
        () => !others.some((viewer) => seesDeviceOf(viewer, last)),
        2500 + 250 * Math.max(10, count),
        100,
      )
    },
  )
})

describe('an overloaded server', () => {
  test.for([2, 3, 12] as const)(
    'drops only the dead leader among %i, while it stalls 0.8 s of every 2 (invariant 9)',
    async (count) => {
      const [cluster, leader, observer] = await startGraph(count, () => true)
      await cluster.pass(5000)
      const lostStates = recordLostStates(cluster.servers.slice(1))
      for (let round = 0; round < 9; round += 1) {
        if (round === 5) leader.kill({ power: true })
        cluster.hub.pause(observer.name)
        await cluster.pass(800)
        cluster.hub.resume(observer.name)
        await cluster.pass(1200)
      }
      expect(lostStates.sort()).toEqual(
        serverNames(2, count)
          .map((name) => `${name} lost server1`)
          .sort(),
      )
      expect(observer.node.leader('device_state')?.name).toBe('server2')
    },
  )
})

/**
 * Starts a head office and two branches behind NAT. The last server can reach the head office only
 * through the other server in its branch, which acts as a relay.
 */
async function startBranchWithRelay(roundTripMs: number) {
  const cluster = new FaithfulCluster({ seed: 1 })
  cluster.hub.line(['server2'], { nat: true, roundTripMs: 20 })
  const wanLink = cluster.hub.line(['server3', 'server4'], { nat: true, roundTripMs })
  cluster.hub.firewall('server4', 'server1')
  const [office] = await addServers(cluster, 1)
  const servers = [office, ...(await addServers(cluster, 3, { peers: ['server1'] }))] as const
  for (const server of servers) void publishOwnDevice(server)
  await cluster.pass(30_000)
  expect(allSeeEachOther(servers)).toBe(true)
  return { cluster, servers, wanLink }
}

describe('the states of an unreachable branch (invariant 5)', () => {
  test('are dropped after 15 s beyond a relay', async () => {
    const { cluster, servers, wanLink } = await startBranchWithRelay(100)
    const [, otherBranch, , relayed] = servers
    for (let round = 0; round < roundsAtLevel(10); round += 1) {
      wanLink.isOut = true
      await cluster.pass(15_500)
      expect([seesDeviceOf(otherBranch, relayed), seesDeviceOf(relayed, otherBranch)]).toEqual([
        false,
        false,
      ])
      wanLink.isOut = false
      await cluster.pass(30_000 + 2000 * cluster.random())
      expect(allSeeEachOther(servers)).toBe(true)
    }
  })

  test('are dropped after 15 s, although an outage has delayed pings on another link', async () => {
    const { cluster, branches, wanLink } = await startBranches(1, 3)
    const [, dead, viewer] = branches
    dead.kill({ power: true })
    await cluster.pass(6000)
    wanLink.isOut = true
    await cluster.pass(5000)
    wanLink.isOut = false
    await cluster.pass(4500)
    expect(seesDeviceOf(viewer, dead)).toBe(false)
  })

  test('are dropped after 15 s, although a neighbour announces a restart of a minute', async () => {
    const { cluster, offices, branches } = await startBranches(2, 2)
    branches[0].kill({ power: true })
    await cluster.pass(1000)
    await offices[1].stop({ returnMs: 60_000 })
    await cluster.pass(14_500)
    for (const viewer of [offices[0], branches[1]]) {
      expect([seesDeviceOf(viewer, branches[0]), seesDeviceOf(viewer, offices[1])]).toEqual([
        false,
        true,
      ])
    }
  })
})

describe('a joining server', () => {
  test('gets the states of a server that is in a planned restart', async () => {
    const [cluster, a, b, c] = await startGraph(3, () => true)
    await cluster.pass(5000)
    await a.stop({ returnMs: 30_000 })
    await b.stop({ returnMs: 5000 })
    await startAndPublish(b)
    await waitUntil(cluster, () => b.node.hasJoined(), 10_000, 10)
    expect(seesDeviceOf(b, a)).toBe(true)
    await cluster.pass(31_000)
    expect([seesDeviceOf(b, a), seesDeviceOf(c, a)]).toEqual([false, false])
  })

  test.for([
    { changes: 2, isForwarding: true },
    { changes: 500, isForwarding: false },
  ])(
    'gets the states of a relayed server that makes $changes quick changes',
    async ({ changes, isForwarding }) => {
      const cluster = new FaithfulCluster({ seed: 1 })
      cluster.hub.isForwarding = isForwarding
      for (const name of ['server2', 'server3']) cluster.hub.line([name], { nat: true })
      await cluster.add(1)
      const [busy] = await addServers(cluster, 1, { peers: ['server1'] })
      await cluster.pass(5000)
      for (let count = 0; count < changes; count += 1) {
        cluster.clock.after(
          20 * count,
          () =>
            void busy.node.set('device_state', busy.name, count % 2 === 0 ? 'RINGING' : 'INUSE'),
        )
      }
      const [joiner] = await addServers(cluster, 1, { peers: ['server1'] })
      await waitUntil(cluster, () => joiner.node.hasJoined(), 10_000, 5)
      expect(seesDeviceOf(joiner, busy)).toBe(true)
    },
  )

  test('joins although its only neighbour loses power right after the handshake (invariant 14)', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const [first, joiner] = await addServers(cluster, 2)
    const onConnect = vi
      .spyOn(first.network.handlers!, 'onConnect')
      .mockImplementation(() => first.kill({ power: true }))
    await waitUntil(cluster, () => joiner.node.hasJoined(), 41_000, 100)
    expect(onConnect).toHaveBeenCalledOnce()
  })
})

describe('a planned restart', () => {
  test.for([8, ...atFullLevel(25)])(
    'of the head office and then a branch does not delay changes among %i servers',
    async (count) => {
      const { cluster, offices, branches } = await startBranches(1, count - 1)
      const branch = branches[0]!
      const lostStates = recordLostStates(branches.slice(1))
      for (const server of [offices[0], branch]) {
        await server.stop({ returnMs: 5000 })
        await startAndPublish(server)
        await cluster.pass(3000)
      }
      for (let round = 0; round < 20; round += 1) {
        const state = round % 2 === 0 ? 'RINGING' : 'INUSE'
        void branch.node.set('device_state', branch.name, state)
        await cluster.pass(200)
        for (const { node } of cluster.servers) {
          expect(node.get('device_state', branch.name)).toBe(state)
        }
        await cluster.pass(1300)
      }
      expect(lostStates).toEqual([])
    },
  )

  test('is not mistaken for a crash when a ping after the goodbye finds the port closed (invariant 10)', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const [survivor, restarting] = await addServers(cluster, 2)
    await publishOwnDevice(restarting)
    await cluster.pass(5000)
    const lostStates = recordLostStates([survivor])
    vi.spyOn(survivor.network, 'isRefused').mockResolvedValue(true)
    // Delay closing the connections by 500 ms, as happens on a busy machine.
    const close = restarting.network.stop.bind(restarting.network)
    vi.spyOn(restarting.network, 'stop').mockImplementation(() =>
      cluster.pass(500).then(() => close()),
    )
    await restarting.stop({ returnMs: 10_000 })
    await cluster.pass(5000)
    expect(lostStates).toEqual([])
  })

  test('is reported as suspect, then alive', async () => {
    const [cluster, a, b] = await startGraph(2, () => true)
    await cluster.pass(5000)
    const statuses: string[] = []
    b.node.addEventListener('member', ({ detail }) => statuses.push(detail.to))
    await a.stop({ returnMs: 5000 })
    await startAndPublish(a)
    await cluster.pass(5000)
    expect(statuses).toEqual(['suspect', 'alive'])
  })
})

describe('a WAN link', () => {
  test('reconnects after its round trip grows from 3 ms to 2 s', async () => {
    const { cluster, offices, wanLink } = await startBranches(1, 1, 3)
    expect(offices[0].node.members()[1]!.distance).toBe('near')
    ;[wanLink.isOut, wanLink.delayMs] = [true, 2000]
    await cluster.pass(5000)
    wanLink.isOut = false
    await waitUntil(cluster, () => allSeeEachOther(cluster.servers), 60_000, 100)
    const lostStates = recordLostStates(cluster.servers)
    await cluster.pass(60_000)
    expect([lostStates, offices[0].node.members()[1]!.distance]).toEqual([[], 'far'])
  })

  // The round-trip time determines when TCP retransmits. At 100 ms and 400 ms, a retransmission
  // just misses the end of a 5 s outage, which is the worst case.
  test.for([
    [10_000, 0, 40],
    [0, 4000, 40],
    [5000, 2000, 400],
    ...atFullLevel(
      [10_000, 0, 170],
      [5000, 1000, 40],
      [5000, 1000, 100],
      [5000, 2000, 40],
      [5000, 2000, 100],
    ),
  ] as const)(
    'loses no state in an outage of %i ms followed by %i ms of delay, at %i ms (invariant 10)',
    async ([outageMs, delayMs, roundTripMs]) => {
      const { cluster, wanLink } = await startBranches(2, 2, roundTripMs)
      const lostStates = recordLostStates(cluster.servers)
      for (let round = 0; round < roundsAtLevel(8); round += 1) {
        wanLink.isOut = true
        await cluster.pass(outageMs)
        ;[wanLink.isOut, wanLink.delayMs] = [false, delayMs]
        await cluster.pass(30_000)
        wanLink.delayMs = 0
        await cluster.pass(20_000 + 2000 * cluster.random())
      }
      expect(lostStates).toEqual([])
    },
  )

  test.for([
    ['during the handshake with the relay', () => startBranches(1, 2, 100), 20_000],
    ['beyond a relay', () => startBranchWithRelay(250), 25_000],
  ] as const)(
    'loses no state between branches in an outage of 10 s, %s (invariant 10)',
    async ([, startCluster, recoveryMs]) => {
      const { cluster, wanLink } = await startCluster()
      const lostStates = recordLostStates(cluster.servers)
      // Repeat with random offsets. A timeout can expire before the reconnection only if the outage
      // begins at certain moments between two heartbeats.
      for (let round = 0; round < roundsAtLevel(30); round += 1) {
        wanLink.isOut = true
        await cluster.pass(10_000)
        wanLink.isOut = false
        await cluster.pass(recoveryMs + 2000 * cluster.random())
      }
      expect(lostStates).toEqual([])
    },
  )

  fullTest(
    'heals after more than a day, although only one side can dial and its seed is gone',
    async () => {
      const cluster = new FaithfulCluster({ seed: 1 })
      const options = { heartbeatMs: 60_000, mdns: false }
      const wanLink = cluster.hub.line(['server3', 'server4'], { nat: true })
      cluster.hub.line(['server2'])
      const [seedServer] = await addServers(cluster, 1, options)
      const [office] = await addServers(cluster, 1, { ...options, peers: ['server1'] })
      const branches = await addServers(cluster, 2, { ...options, peers: ['server1'] })
      await cluster.pass(300_000)
      await seedServer.stop()
      wanLink.isOut = true
      await cluster.pass(48 * 3_600_000)
      // `check` must fail on both sides, because each still remembers the servers that it cannot
      // reach.
      for (const { node } of [office, branches[0]]) {
        expect((await cluster.letRun(node.check())).agreed).toBe(false)
      }
      for (const server of [office, ...branches]) {
        server.kill()
        await startAndPublish(server)
      }
      await cluster.pass(60_000)
      wanLink.isOut = false
      await waitUntil(cluster, () => allSeeEachOther([office, ...branches]), 60_000, 100)
    },
  )
})

describe('a branch that fails while its far relay restarts', () => {
  test('is dropped within the longest WAN timeout of the return (invariant 5)', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    cluster.hub.line(['server2'], { roundTripMs: 2000, nat: true })
    cluster.hub.line(['server3'], { roundTripMs: 40, nat: true })
    const [office] = await addServers(cluster, 1)
    const [slow, failing] = await addServers(cluster, 2, { peers: ['server1'] })
    await publishOwnDevice(failing)
    await waitUntil(cluster, () => seesDeviceOf(slow, failing), 60_000, 100)

    await office.stop({ returnMs: 60_000 })
    failing.kill({ power: true })
    await startAndPublish(office)
    await waitUntil(cluster, () => seesDeviceOf(slow, office), 60_000, 100)
    expect(seesDeviceOf(slow, failing)).toBe(true)

    await waitUntil(cluster, () => !seesDeviceOf(slow, failing), 61_000, 100)
  })
})

describe('check', () => {
  test('does not agree while the server has not joined (invariant 15)', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    cluster.hub.line(['server2'], { roundTripMs: 2000 })
    await cluster.add(1)
    const [branch] = await addServers(cluster, 1, { peers: ['server1'] })
    const report = await cluster.letRun(branch.node.check())
    expect(report).toMatchObject({
      agreed: false,
      alarms: [expect.stringContaining('has not finished its initial sync')],
    })
  })

  test('does not agree while the only relay to a server is restarting (invariant 15)', async () => {
    const [cluster, a, b] = await startGraph(3, (a, b) => b === a + 1)
    await cluster.pass(5000)
    await b.stop({ returnMs: 60_000 })
    await cluster.pass(100)
    expect(await cluster.letRun(a.node.check())).toMatchObject({ agreed: false })
  })

  test('retries a relayed server that is briefly suspect', async () => {
    const [cluster, a, , c] = await startGraph(3, (a, b) => b === a + 1)
    await cluster.pass(5000)
    cluster.hub.pause(c.name)
    await waitUntil(cluster, () => a.node.members()[2]!.status === 'suspect', 3000, 10)
    const report = a.node.check()
    await cluster.pass(10)
    cluster.hub.resume(c.name)
    expect(await cluster.letRun(report)).toMatchObject({ agreed: true })
  })

  test('reports a neighbour that has states of a server unknown here (invariant 15)', async () => {
    const [cluster, a, b] = await startGraph(3, (a, b) => b === a + 1)
    await cluster.pass(5000)
    // Make the neighbour stop forwarding gossip and leave other servers' feeds out of its sync
    // responses, as releases before 0.5 can.
    const { onRequest, onMessage } = b.network.handlers!
    b.network.handlers = {
      ...b.network.handlers!,
      onMessage: (data, neighbour) => onMessage(data, neighbour) && false,
      onRequest: (peer, data) => [...onRequest(peer, data)].slice(0, 2),
    }
    a.kill()
    a.disk.clear()
    await startAndPublish(a)
    await cluster.pass(10_000)
    const { agreed, members } = await cluster.letRun(a.node.check())
    expect(agreed).toBe(false)
    expect(members[0]!.findings).toEqual([
      expect.stringContaining('that this node does not know'),
      'it shows "INUSE" for "server3" in device_state, and this node nothing',
    ])
  })
})
