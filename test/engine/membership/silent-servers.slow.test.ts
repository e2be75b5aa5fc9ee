import { describe, expect, test, vi } from 'vitest'
import { VirtualServer } from '../../../src/testing/virtual-cluster.ts'
import { atFullLevel, roundsAtLevel } from '../../support/level.ts'
import { lastRelease, libraryOf } from '../../support/releases.ts'
import { seedsAtLevel } from '../../support/seed.ts'
import { expectDropWithLittleTraffic } from '../../support/silent-server.ts'
import { FaithfulCluster } from '../../support/virtual-cluster.ts'
import { waitUntilAllAlive, waitUntil } from '../../support/virtual-wait.ts'

describe('two servers on a LAN', () => {
  test('ping mostly in one direction', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const servers = await cluster.add(2)
    await cluster.pass(5000)
    const spies = servers.map(({ network }) => vi.spyOn(network, 'greet'))
    await cluster.pass(20_000)

    expect(spies.map(({ mock }) => mock.calls.length).sort((a, b) => a - b)).toEqual([5, 50])
  })

  test.for(['current', lastRelease] as const)(
    'drop each other within 3 s of a partition, if one runs the %s release',
    async (release) => {
      for (const seed of seedsAtLevel({ gate: 5, full: 50 })) {
        const cluster = new FaithfulCluster({ seed })
        const other = new VirtualServer(cluster, 'other', {})
        if (release !== 'current') other.release = await libraryOf(release)
        await other.start()
        const servers = [other, ...(await cluster.add(1))]
        for (const { name, node } of servers) await node.set('device_state', name, 'INUSE')
        await cluster.pass(5000 + 4000 * cluster.random())
        const stateCounts = () => servers.map(({ node }) => node.list('device_state').length)
        expect(stateCounts(), `seed ${seed}`).toEqual([2, 2])

        cluster.hub.partition(['other'])
        await cluster.pass(3000)
        expect(stateCounts(), `seed ${seed}`).toEqual([1, 1])
      }
    },
  )
})

describe('failure detection on a LAN', () => {
  test.for([10, ...atFullLevel(32)] as const)(
    'drops a silent server of %s within 3 s, with little traffic',
    async (count) => {
      await expectDropWithLittleTraffic(count)
    },
  )

  test.for([
    [0, 1],
    [0.02, 7],
  ] as const)(
    'tolerates stalls of up to 2 s, with a packet loss of %s (seed %i; invariants 9 and 10)',
    async ([loss, seed]) => {
      const cluster = new FaithfulCluster({ seed })
      const servers = await cluster.add(12)
      await waitUntilAllAlive(cluster)
      for (const { name, node } of servers) void node.set('device_state', name, 'INUSE')
      await cluster.pass(15_000)
      cluster.hub.loss = loss
      const events: unknown[] = []
      for (const { node, name } of servers) {
        node.addEventListener('change', ({ detail }) =>
          events.push([cluster.clock.now(), name, detail]),
        )
        node.addEventListener(
          'member',
          ({ detail }) =>
            void (detail.to === 'dead' && events.push([cluster.clock.now(), name, detail])),
        )
      }
      for (let round = 0; round < roundsAtLevel(300); round += 1) {
        const { name } = servers[Math.floor(cluster.random() * servers.length)]!
        cluster.hub.pause(name)
        await cluster.pass(2000 * cluster.random() ** 0.2)
        cluster.hub.resume(name)
        await cluster.pass(2000 * cluster.random())
      }
      expect(events).toEqual([])
    },
  )

  test('drops half of the cluster within 6 s when it fails at once', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const servers = await cluster.add(32)
    await waitUntilAllAlive(cluster, 60_000)
    for (const { name, node } of servers) void node.set('device_state', name, 'INUSE')
    await cluster.pass(20_000)
    const [failed, others] = [servers.slice(0, 16), servers.slice(16)]
    for (const server of failed) server.kill({ power: true })
    const areFailedDropped = (): boolean =>
      others.every(({ node }) => node.list('device_state').length === others.length)
    await waitUntil(cluster, areFailedDropped, 6000, 10)
  })

  test.for([10, ...atFullLevel(32)])(
    'drops a silent server of %i within 3 s, even right after a check',
    async (count) => {
      const cluster = new FaithfulCluster({ seed: 1 })
      const servers = [...(await cluster.add(count))]
      await waitUntilAllAlive(cluster, 60_000)
      for (const { name, node } of servers) void node.set('device_state', name, 'INUSE')
      for (let round = 0; round < 5; round += 1) {
        await cluster.pass(5000 + 1000 * cluster.random())
        const failing = servers.pop()!
        // After these checks, each of the other servers has seen a different latest heartbeat from
        // the failing server.
        await cluster.letRun(failing.node.check())
        await cluster.letRun(servers[0]!.node.check())
        failing.kill({ power: true })
        const isDropped = (): boolean =>
          servers.every(({ node }) => node.get('device_state', failing.name) === undefined)
        await waitUntil(cluster, isDropped, 3000, 10)
      }
    },
  )

  test.for([10, ...atFullLevel(40)])(
    'drops all others of %i within the stated time on an isolated server',
    async (count) => {
      const cluster = new FaithfulCluster({ seed: 1 })
      const [first, ...others] = await cluster.add(count)
      await waitUntilAllAlive(cluster, 60_000)
      for (const { name, node } of others) void node.set('device_state', name, 'INUSE')
      await cluster.pass(20_000)
      expect(first!.node.list('device_state')).toHaveLength(others.length)
      for (const server of others) server.kill({ power: true })
      await waitUntil(
        cluster,
        () => first!.node.list('device_state').length === 0,
        2500 + 250 * count,
        10,
      )
    },
  )
})
