/**
 * Tests clusters that span several sites, in virtual time. `simulation/generators/sites.ts` tests
 * them with random histories, and `engine/libp2p/wan-links.system.test.ts` with real processes.
 */
import type { LineOptions, VirtualServer } from 'lampfield/testing'
import { describe, expect, test } from 'vitest'
import { atFullLevel } from '../../support/level.ts'
import { toTuple } from '../../support/tuple.ts'
import { addServers, FaithfulCluster } from '../../support/virtual-cluster.ts'
import { waitUntil } from '../../support/virtual-wait.ts'

/**
 * Starts a head office and a branch with one server, whose only configured peer is server1. Every
 * server publishes a device named after itself.
 */
async function startSites(officeCount: number, options: LineOptions) {
  const cluster = new FaithfulCluster({ seed: 1 })
  const offices = await cluster.add(officeCount)
  const wanLink = cluster.hub.line([`server${officeCount + 1}`], options)
  const [branch] = await addServers(cluster, 1, { peers: ['server1'] })
  for (const { node, name } of cluster.servers) void node.set('device_state', name, 'INUSE')
  return { cluster, offices, wanLink, branch }
}

const seesDeviceOf = ({ node }: VirtualServer, { name }: VirtualServer): boolean =>
  node.get('device_state', name) !== undefined

describe('failure detection across sites', () => {
  test.for([3, ...atFullLevel(36)])(
    'drops a silent near server of %i within 3 s, and a far one after 15 s (invariant 5)',
    async (count) => {
      const { cluster, offices, branch } = await startSites(count, { nat: true })
      await cluster.pass(40_000)
      for (const { node } of offices) {
        const far = node.members().filter(({ distance }) => distance === 'far')
        expect(far).toMatchObject([{ name: branch.name, silenceMaxMs: 15_000 }])
      }
      const silent = offices.pop()!
      silent.kill({ power: true })
      await waitUntil(
        cluster,
        () => !offices.some((office) => seesDeviceOf(office, silent)),
        3000,
        10,
      )
      await cluster.pass(20_000)
      branch.kill({ power: true })
      expect(
        await cluster.until(
          () => !offices.every((office) => seesDeviceOf(office, branch)),
          10_000,
          10,
        ),
      ).toBeUndefined()
      await waitUntil(
        cluster,
        () => !offices.some((office) => seesDeviceOf(office, branch)),
        5500,
        10,
      )
    },
  )

  // The three durations put the failure at different points between two syncs with the site behind
  // the saturated link.
  test.for([35_000, ...atFullLevel(32_000, 39_000)])(
    'drops a relayed branch within 60 s, when another link has been saturated for %i ms (invariant 5)',
    async (saturatedMs) => {
      const { cluster, branch } = await startSites(1, { roundTripMs: 150, nat: true })
      cluster.hub.line(['server3'], { roundTripMs: 150, nat: true })
      const slowLinkOptions = { roundTripMs: 600, kbitPerSecond: 1000, bufferMs: 3000 }
      const wanLink = cluster.hub.line(['server4', 'server5'], slowLinkOptions)
      const [viewer] = await addServers(cluster, 3, { peers: ['server1'] })
      await cluster.pass(30_000)
      wanLink.isFull = true
      await cluster.pass(saturatedMs)
      expect(seesDeviceOf(viewer, branch)).toBe(true)

      branch.kill({ power: true })
      await waitUntil(cluster, () => !seesDeviceOf(viewer, branch), 60_000, 100)
    },
  )

  test('notices the crash of a far server at once if its port is reachable', async () => {
    const { cluster, offices, branch } = await startSites(1, {})
    await cluster.pass(10_000)
    offices[0]!.kill()
    await waitUntil(cluster, () => !seesDeviceOf(branch, offices[0]!), 500)
  })

  test('classifies a server as near or far by its round trip', async () => {
    for (const [roundTripMs, distance] of [
      [2, 'near'],
      [8, 'far'],
    ] as const) {
      const { cluster, branch } = await startSites(1, { roundTripMs, kbitPerSecond: 1000 })
      await cluster.pass(10_000)
      expect(branch.node.members()[1]).toMatchObject({ distance })
    }
  })
})

describe('joining across sites', () => {
  test('waits for the states behind a saturated link, without a firewall alarm', async () => {
    const { cluster, offices, wanLink, branch } = await startSites(1, { bufferMs: 3000, nat: true })
    wanLink.isFull = true
    const alarms: string[] = []
    branch.node.addEventListener('alarm', ({ detail }) => alarms.push(detail.sentence))
    expect(await cluster.until(() => branch.node.hasJoined(), 60_000, 100)).toBeGreaterThan(20_000)
    expect(seesDeviceOf(branch, offices[0]!)).toBe(true)
    expect(alarms).toEqual([])
  })

  test('waits for a known branch until it reconnects or times out', async () => {
    const { cluster, offices, wanLink, branch } = await startSites(1, { nat: true })
    const [office] = toTuple(1, offices)
    for (const outageMs of [6000, 60_000]) {
      await cluster.pass(20_000)
      wanLink.isOut = true
      const outageStartedAt = cluster.clock.now()
      cluster.clock.after(outageMs, () => (wanLink.isOut = false))
      await office.stop({ returnMs: 5000 })
      await office.start()
      await waitUntil(cluster, () => office.node.hasJoined(), 15_100, 100)
      expect(cluster.clock.now() - outageStartedAt).toBeGreaterThan(Math.min(outageMs, 15_000))
      expect(seesDeviceOf(office, branch)).toBe(outageMs < 15_000)
    }
  })

  /** Restarts a server that then cannot reach the other one, and returns how long it takes to join. */
  async function measureLonelyRestartMs(server: VirtualServer, other: VirtualServer) {
    await server.stop()
    other.kill()
    await server.start()
    return server.cluster.until(() => server.node.hasJoined(), 20_000, 100)
  }

  test('does not wait for a near server whose first pings were slow', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const [first] = await addServers(cluster, 1)
    cluster.hub.line(['server2'], { roundTripMs: 2 }).delayMs = 10
    const [second] = await cluster.add(1, { peers: ['server1'] })
    await waitUntil(cluster, () => second.node.hasJoined(), 5000)
    expect(first.node.members()[1]).toMatchObject({ distance: 'far' })

    expect(await measureLonelyRestartMs(first, second)).toBeLessThan(6000)
  })

  test.for(['branch', 'office'])(
    'waits for a known branch just after a restart of the %s',
    async (site) => {
      const { cluster, offices, branch } = await startSites(1, { nat: true })
      const [office] = toTuple(1, offices)
      await cluster.pass(5000)
      const restarted = site === 'branch' ? branch : office
      await restarted.stop()
      await cluster.pass(3000)
      await restarted.start()
      await waitUntil(cluster, () => restarted.node.hasJoined(), 15_000)

      expect(await measureLonelyRestartMs(office, branch)).toBeGreaterThan(14_000)
    },
  )
})

describe('among ten busy sites that are far from each other', () => {
  test('a restarted site shows its lamp everywhere without waiting for a round of syncs', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const peers = Array.from({ length: 10 }, (_, index) => `server${index + 1}`)
    for (const name of peers.slice(1)) cluster.hub.line([name], { roundTripMs: 300 })
    const sites = await addServers(cluster, 10, { channels: ['device_state', 'shared_db'], peers })
    await cluster.pass(30_000)

    let writeCount = 0
    const keepWriting = (): void => {
      writeCount += 1
      const { node } = sites[writeCount % sites.length]!
      if (node.status === 'running') void node.set('shared_db', `call/${writeCount}`, 'open')
      cluster.clock.after(150, keepWriting)
    }
    keepWriting()

    for (const site of sites.slice(1, 4)) {
      await site.stop({ returnMs: 15_000 })
      await cluster.pass(1000)
      await site.start({ waitForJoin: false })
      await site.node.set('device_state', site.name, 'RINGING')
      await waitUntil(cluster, () => site.node.isReady(), 60_000)
    }

    await waitUntil(cluster, () => sites.every((each) => seesDeviceOf(each, sites[3])), 6000)
  })
})

describe('check', () => {
  test('reports a server with a different heartbeatMs', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const [first] = await cluster.add(1)
    await cluster.add(1, { heartbeatMs: 5000 })
    await cluster.pass(3000)
    expect(await cluster.letRun(first.node.check())).toMatchObject({
      agreed: false,
      alarms: [expect.stringMatching(/^heartbeatMs is 5000 on server2.* and 1000 on this server/)],
    })
  })
})
