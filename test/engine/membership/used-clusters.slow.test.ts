/** Tests reconnecting in clusters that have a past, and across links that reject or flap. */
import { entityIdOf, type LineOptions, type VirtualLine } from 'lampfield/testing'
import { describe, expect, test, vi } from 'vitest'
import { VirtualServer } from '../../../src/testing/virtual-cluster.ts'
import { atFullLevel } from '../../support/level.ts'
import { seedsAtLevel } from '../../support/seed.ts'
import { addServers, FaithfulCluster } from '../../support/virtual-cluster.ts'
import { waitUntil, waitUntilAllAlive } from '../../support/virtual-wait.ts'

const minuteMs = 60_000
const pods = Array.from({ length: 31 }, (_, index) => `pod${index}`)

/** Starts a head office, and a branch that names it. Each publishes a device with its own name. */
async function startSites(seed: number, options: LineOptions) {
  const cluster = new FaithfulCluster({ seed })
  const line = cluster.hub.line(['server2', ...pods], options)
  const [office] = await addServers(cluster, 1)
  const [branch] = await addServers(cluster, 1, { peers: ['server1'] })
  for (const { node, name } of [office, branch]) await node.set('device_state', name, 'INUSE')
  await cluster.pass(15_000)
  return { cluster, line, office, branch }
}

/** Starts a temporary node on a host, and returns once its peer remembers it. */
async function startScript(peer: VirtualServer, host: string): Promise<VirtualServer> {
  const script = new VirtualServer(peer.cluster, host, { storage: undefined, peers: [peer.name] })
  await script.start()
  await peer.cluster.pass(2000)
  return script
}

/** Ends an outage at a random moment, and returns the time until `viewer` shows a new state. */
async function timeHealing(line: VirtualLine, writer: VirtualServer, viewer: VirtualServer) {
  const { cluster } = writer
  await writer.node.set('device_state', 'PJSIP/new', 'RINGING')
  await cluster.pass(2000 * cluster.random())

  line.isOut = false
  return cluster.until(
    () => viewer.node.get('device_state', 'PJSIP/new') !== undefined,
    minuteMs,
    10,
  )
}

function recordLostLamps(...servers: VirtualServer[]): string[] {
  const lost: string[] = []
  for (const { node, name } of servers) {
    node.addEventListener('change', ({ detail: { key, after } }) => {
      if (after === undefined) lost.push(`${name} lost ${key}`)
    })
  }
  return lost
}

async function countFailedAttempts({ cluster, node }: VirtualServer, ms: number): Promise<number> {
  const before = node.stats()['dials_failed']!
  await cluster.pass(ms)
  return node.stats()['dials_failed']! - before
}

describe.for(seedsAtLevel({ gate: 1, full: 5 }))('a branch behind NAT (seed %i)', (seed) => {
  test.for([...atFullLevel('on its server'), 'in pods'])(
    'heals within 4 s after 30 crashes %s, and one more in the outage',
    async (place) => {
      const { cluster, line, office, branch } = await startSites(seed, { nat: true })
      const power = place === 'in pods'
      const start = (index: number) => startScript(branch, power ? pods[index]! : branch.name)
      for (let index = 0; index < 30; index += 1) (await start(index)).kill({ power })
      const last = await start(30)

      line.isOut = true
      await cluster.pass(minuteMs)
      last.kill({ power })
      await cluster.pass(10_000)
      expect(await timeHealing(line, office, branch)).toBeLessThan(4000)
    },
  )

  test.for([13_000, 20_000])(
    'heals within 4 s after %i ms, if the head office has new hardware',
    async (outageMs) => {
      const { cluster, line, office, branch } = await startSites(seed, { nat: true })
      office.kill({ power: true })
      await cluster.pass(minuteMs)
      const replacement = new VirtualServer(cluster, office.name, { entityId: entityIdOf(3) })
      await replacement.start()
      await cluster.pass(minuteMs)

      line.isOut = true
      await cluster.pass(outageMs)
      expect(await timeHealing(line, replacement, branch)).toBeLessThan(4000)
    },
  )
})

describe('a crashed temporary node', () => {
  test('costs each address an attempt every 30 s while its host refuses connections', async () => {
    const { cluster, branch } = await startSites(1, { nat: true })
    ;(await startScript(branch, branch.name)).kill()
    await cluster.pass(6 * minuteMs)

    // It has two addresses: its own, and the one at which the head office observed it.
    expect(await countFailedAttempts(branch, 5 * minuteMs)).toBe(20)
  })

  test('costs as little after a restart, even if its host is gone', async () => {
    const { cluster, branch } = await startSites(1, { nat: true })
    ;(await startScript(branch, pods[0]!)).kill({ power: true })
    await branch.stop()
    await branch.start()
    await cluster.pass(6 * minuteMs)

    expect(await countFailedAttempts(branch, 5 * minuteMs)).toBe(20)
  })
})

describe.for(seedsAtLevel({ gate: 2, full: 10 }))('two temporary nodes (seed %i)', (seed) => {
  test('heal within 4 s without their seed, after a router has rejected all packets', async () => {
    const cluster = new FaithfulCluster({ seed })
    const line = cluster.hub.line(['far'])
    const [first] = await addServers(cluster, 1)
    const near = await startScript(first, 'near')
    const far = await startScript(first, 'far')
    await cluster.pass(10_000)
    await first.stop()

    line.outage = 'reject'
    line.isOut = true
    await cluster.pass(7 * minuteMs + 30_000 * cluster.random())
    expect(await timeHealing(line, near, far)).toBeLessThan(4000)
  })
})

describe.for(seedsAtLevel({ gate: 2, full: 10 }))('a backup path (seed %i)', (seed) => {
  test('takes over before any lamp goes off (invariant 10)', async () => {
    const { cluster, line, office, branch } = await startSites(seed, { nat: true })
    const lost = recordLostLamps(office, branch)
    const { network } = branch

    // A virtual host has one address, so the branch's calls are redirected: the backup address
    // leads to the head office, and the address that was in use leads nowhere.
    const [real] = office.node.addresses()
    const backup = '/ip4/192.0.2.1/tcp/4001'
    vi.spyOn(office.network, 'addresses').mockReturnValue([real!, backup])
    await cluster.pass(5000 + 2000 * cluster.random())
    const redirect = (address: string): string => (address === backup ? real! : backup)
    const dial = network.dial.bind(network)
    const probe = network.isListening.bind(network)
    network.dial = (addresses, ...rest) => dial(addresses.map(redirect), ...rest)
    network.isListening = (address, ...rest) => probe(redirect(address), ...rest)

    line.isOut = true
    await waitUntil(cluster, () => network.neighbours.size === 0, minuteMs, 10)
    line.isOut = false

    await waitUntil(cluster, () => network.neighbours.size === 1, 2000, 10)
    await cluster.pass(5000)
    expect(lost).toEqual([])
  })
})

describe('a host that has refused connections for ten minutes', () => {
  test('is reached within 2 s of its start if it is configured', async () => {
    const { cluster, office } = await startSites(1, { nat: true })
    office.kill()
    await cluster.pass(10 * minuteMs)

    await office.start()
    await waitUntilAllAlive(cluster, 2000)
  })

  test('is reached within 2 s of its start if it is a server that cannot dial back', async () => {
    const { cluster, office, branch } = await startSites(1, { nat: true })
    branch.node.usePeers([])
    office.kill()
    await cluster.pass(10 * minuteMs)

    await office.start()
    await waitUntilAllAlive(cluster, 2000)
  })

  test('is reached within 2 s of opening its firewall if it announces itself', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    for (const name of ['server1', 'server2']) cluster.hub.host(name).firewall = 'reject'
    await cluster.add(2)
    await cluster.pass(10 * minuteMs)

    cluster.hub.host('server1').firewall = undefined
    await waitUntilAllAlive(cluster, 2000)
  })
})

describe.for(seedsAtLevel({ gate: 1, full: 10 }))('a firewall that rejects (seed %i)', (seed) => {
  test('lets no lamp go off in WAN outages of up to 10 s (invariant 10)', async () => {
    const { cluster, line, office, branch } = await startSites(seed, {})
    line.firewall = 'reject'
    const lost = recordLostLamps(office, branch)

    for (let outageMs = 2000; outageMs < 10_000; outageMs += 1000) {
      line.isOut = true
      await cluster.pass(outageMs + 1000 * cluster.random())
      line.isOut = false
      await cluster.pass(15_000 + 2000 * cluster.random())
    }
    expect(lost).toEqual([])
  })

  test('does not make a server look crashed if it rejects everything during an outage', async () => {
    const { cluster, line, office, branch } = await startSites(seed, {})
    const lost = recordLostLamps(office, branch)

    line.outage = 'reject'
    line.isOut = true
    await cluster.pass(13_500)
    expect(lost).toEqual([])
  })

  test('does not make a server look crashed to one that was suspended (invariant 9)', async () => {
    const cluster = new FaithfulCluster({ seed })
    cluster.hub.host('server2').firewall = 'reject'
    const [suspended, other] = await addServers(cluster, 2)
    await other.node.set('device_state', other.name, 'INUSE')
    await cluster.pass(5000 + 1000 * cluster.random())
    const lost = recordLostLamps(suspended)

    cluster.hub.pause(suspended.name)
    await cluster.pass(6000)
    cluster.hub.resume(suspended.name)
    await cluster.pass(10_000)
    expect(lost).toEqual([])
  })

  test('does not delay noticing a crash', async () => {
    const { cluster, line, office, branch } = await startSites(seed, {})
    line.firewall = 'reject'
    await cluster.pass(2000 * cluster.random())

    branch.kill()
    await waitUntil(cluster, () => office.node.get('device_state', branch.name) === undefined, 500)
  })
})

describe('a far server that hangs and then crashes', () => {
  test('is dropped at once', async () => {
    const { cluster, office, branch } = await startSites(1, {})
    cluster.hub.pause(branch.name)
    await cluster.pass(4000)

    branch.kill()
    await waitUntil(cluster, () => office.node.get('device_state', branch.name) === undefined, 500)
  })
})

describe('a WAN link that flaps 100 times', () => {
  test.for(seedsAtLevel({ gate: 3, full: 40 }))('raises no MTU alarm (seed %i)', async (seed) => {
    const { cluster, line } = await startSites(seed, { roundTripMs: 100, nat: true })
    const alarmKinds: string[] = []
    for (const { node } of cluster.servers) {
      node.addEventListener('alarm', ({ detail }) => void alarmKinds.push(detail.kind))
    }

    for (let cycle = 0; cycle < 100; cycle += 1) {
      line.isOut = true
      await cluster.pass(2500 + 2000 * cluster.random())
      line.isOut = false
      await cluster.pass(700 + 1500 * cluster.random())
    }
    expect(alarmKinds).not.toContain('stalled')
  })
})

describe('the MTU alarm', () => {
  test('lasts until a sync completes, whichever side closes the connections', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    cluster.hub.line(['server2'], { nat: true })
    const [office] = await addServers(cluster, 1)
    const [branch] = await addServers(cluster, 1, { peers: [] })
    const phases: string[] = []
    branch.node.addEventListener('alarm', ({ detail: { kind, phase } }) => {
      if (kind === 'stalled') phases.push(phase)
    })
    const request = vi.spyOn(branch.network, 'request').mockImplementation(() => {
      throw new Error('the stream was reset')
    })
    const untilConnections = (count: number): Promise<unknown> =>
      waitUntil(cluster, () => branch.network.neighbours.size === count, minuteMs, 10)

    // Like a tunnel that drops large packets, a frozen process answers probes but no pings.
    branch.node.usePeers([office.name])
    for (let count = 0; count < 2; count += 1) {
      await untilConnections(1)
      await cluster.pass(1000)
      cluster.hub.pause(office.name)
      await untilConnections(0)
      cluster.hub.resume(office.name)
    }
    await untilConnections(1)
    await cluster.pass(2000)
    expect(phases).toEqual(['begun'])

    office.network.disconnect(branch.node.peer)
    await cluster.pass(10_000)
    expect(phases).toEqual(['begun'])

    request.mockRestore()
    await cluster.pass(10_000)
    expect(phases).toEqual(['begun', 'over'])
  })
})
