/** Tests how soon a partition heals, and what a node spends on the servers that it has lost. */
import type { Log } from 'lampfield'
import type { VirtualServer } from 'lampfield/testing'
import { describe, expect, test } from 'vitest'
import { fullTest } from '../../support/full-level.ts'
import { atFullLevel, sizeAtLevel } from '../../support/level.ts'
import { networks, TwoSides, type NetworkName } from '../../support/outages.ts'
import { firstSeed } from '../../support/seed.ts'
import { toTuple } from '../../support/tuple.ts'
import { FaithfulCluster } from '../../support/virtual-cluster.ts'
import { waitUntil, waitUntilAllAlive } from '../../support/virtual-wait.ts'

const networkNames = Object.keys(networks) as NetworkName[]
const minuteMs = 60_000
const dayMs = 86_400_000

function expectTargetsMet(network: NetworkName, sortedTimesMs: readonly number[]): void {
  const [medianMs, maxMs] = network.includes('WAN') ? [1500, 4000] : [1000, 2000]
  expect(sortedTimesMs[sortedTimesMs.length >> 1], 'the median').toBeLessThan(medianMs)
  expect(sortedTimesMs.at(-1), 'the maximum').toBeLessThan(maxMs)
}

/** Returns how many dials and probes of a server fail per second, over the next two minutes. */
async function failureRateOf({ cluster, node }: VirtualServer): Promise<number> {
  const before = node.stats()['dials_failed']!
  await cluster.pass(2 * minuteMs)
  return (node.stats()['dials_failed']! - before) / 120
}

describe.each(networkNames)(`a partition of %s (seed ${firstSeed})`, (network) => {
  // These lengths end the partition before, while and after the connections time out.
  const shortLengthsMs = [0, 2000, 4000, 7000, 9000, 12_000, 14_000]

  test('heals quickly after any length', async () => {
    const sides = await TwoSides.start(network)
    const lengthsMs = [...shortLengthsMs, minuteMs, 2 * minuteMs, 5 * minuteMs]
    expectTargetsMet(network, await sides.measure(lengthsMs))
  })

  const perSide = sizeAtLevel({ gate: 2, full: 3 })

  test(`heals quickly with ${perSide} servers on each side, and two that are dead`, async () => {
    const sides = await TwoSides.start(network, { perSide })
    await sides.addDeadServers(2)
    expectTargetsMet(network, await sides.measure([...shortLengthsMs, minuteMs]))

    const isFullyConnected = ({ node }: VirtualServer): boolean =>
      node.members().filter(({ connected }) => connected).length === 2 * perSide
    sides.partition()
    await sides.heal(minuteMs)
    await waitUntil(sides.cluster, () => sides.right.every(isFullyConnected), 2000, 10)
  })

  test('heals quickly if both servers have restarted meanwhile', async () => {
    const sides = await TwoSides.start(network)
    const timesMs: number[] = []
    for (const afterRestartMs of [0, 2000, 4000, 6000, minuteMs]) {
      sides.partition()
      for (const server of [...sides.left, ...sides.right]) {
        server.kill({ power: true })
        await server.start()
      }
      timesMs.push(await sides.heal(afterRestartMs))
      await sides.cluster.pass(10_000)
    }
    expectTargetsMet(
      network,
      timesMs.sort((a, b) => a - b),
    )
  })
})

describe('a long partition', () => {
  const longCases = [
    ['a WAN link with NAT', 2] as const,
    ...atFullLevel(...networkNames.map((network) => [network, 24] as const)),
  ]

  test.for(longCases)('of %s heals quickly after almost %i hours', async ([network, hours]) => {
    // A long heartbeat interval makes the hours cheaper to simulate, and does not affect dialling.
    const sides = await TwoSides.start(network, { options: { heartbeatMs: 60_000 } })
    const [timeMs] = await sides.measure([(hours * 60 - 1) * minuteMs])
    expect(timeMs).toBeLessThan(network.includes('WAN') ? 4000 : 2000)
  })

  fullTest('is retried slowly after a day, and still heals', async () => {
    const sides = await TwoSides.start('a WAN link with NAT', { options: { heartbeatMs: 60_000 } })
    sides.partition()
    await sides.cluster.pass(dayMs + 10 * minuteMs)

    expect(await failureRateOf(sides.right[0]!)).toBeLessThan(0.1)
    expect(await sides.heal(0)).toBeLessThan(32_000)
  })

  test('heals quickly between nodes that save nothing', async () => {
    const options = { entityId: undefined, storage: undefined }
    const sides = await TwoSides.start('a LAN without multicast', { options })
    const lengthsMs = [minuteMs, minuteMs + 5000, minuteMs + 10_000, 2 * minuteMs]
    expectTargetsMet('a LAN without multicast', await sides.measure(lengthsMs))
  })

  test('adds no log lines while it lasts', async () => {
    const lines: string[] = []
    const write = (line: string): void => void lines.push(line)
    const log: Log = { error: write, warn: write, info: write, debug: write }
    const sides = await TwoSides.start('a WAN link', { options: { log } })
    sides.partition()
    await sides.cluster.pass(minuteMs)
    expect(lines.splice(0)).not.toEqual([])

    await sides.cluster.pass(10 * minuteMs)
    expect(lines).toEqual([])
  })

  test.each([false, true])('of a link of 4 s heals (with a restart: %s)', async (restarts) => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const line = cluster.hub.line(['server2'], { roundTripMs: 4000, nat: true })
    await cluster.add(1)
    const [branch] = await cluster.add(1, { peers: ['server1'] })
    await waitUntilAllAlive(cluster, 2 * minuteMs)

    line.isOut = true
    if (restarts) {
      branch.kill({ power: true })
      await branch.start()
    }
    await cluster.pass(5 * minuteMs)
    expect(branch.node.stats()['members_alive']).toBe(1)

    line.isOut = false
    await waitUntilAllAlive(cluster, 1.5 * minuteMs)
  })
})

describe('the cost of missing servers', () => {
  const manyCount = sizeAtLevel({ gate: 8, full: 50 })

  test(`is the same for ${manyCount} as for 2, and does not delay healing`, async () => {
    const rates: number[] = []
    for (const count of [1, 2, manyCount]) {
      const sides = await TwoSides.start('a LAN without multicast')
      await sides.addDeadServers(count)
      rates.push(await failureRateOf(sides.left[0]!))
      expectTargetsMet('a LAN without multicast', await sides.measure([5000, 20_000, minuteMs]))
    }

    const [one, two, many] = toTuple(3, rates)
    expect(one).toBeGreaterThan(1)
    expect(Math.max(one, two)).toBeLessThan(3.05)
    expect(many).toBeLessThan(two + 0.05)
  })

  test('does not delay a server that starts a few seconds later, among twenty', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    cluster.hub.hasMulticast = false
    await cluster.add(1, { peers: Array.from({ length: 20 }, (_, index) => `server${index + 2}`) })
    for (let latecomer = 0; latecomer < 3; latecomer += 1) {
      await cluster.pass(1500)
      await cluster.add(1)
      await waitUntilAllAlive(cluster, 2500)
    }
  })

  test('stays low for a server that answers but never connects, as with a wrong key', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    cluster.hub.hasMulticast = false
    await cluster.add(1)
    // On the simulated LAN, a suspended host accepts a probe and fails every dial.
    cluster.hub.pause('server1')
    const [server] = await cluster.add(1, { peers: ['server1'] })
    await cluster.pass(5 * minuteMs)

    const rate = await failureRateOf(server)
    expect(rate).toBeGreaterThan(0)
    expect(rate).toBeLessThan(0.05)
  })

  test('stays low for a live server that is reachable only through a relay', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    for (const name of ['server2', 'server3']) cluster.hub.line([name], { nat: true })
    await cluster.add(1)
    const [branch] = await cluster.add(2, { peers: ['server1'] })
    await cluster.pass(6 * minuteMs)

    expect(branch.node.stats()['members_alive']).toBe(3)
    // The other branch has a private and an observed address, and each is tried every 30 s.
    expect(await failureRateOf(branch)).toBeLessThan(0.07)
  })
})

describe('a silent WAN connection', () => {
  test('is kept while the process at its other end is frozen', async () => {
    const { cluster, right } = await TwoSides.start('a WAN link')
    const dials = (): number => right[0]!.node.stats()['dials_connected']!
    const dialsBefore = dials()

    cluster.hub.pause('server1')
    await cluster.pass(7000)
    cluster.hub.resume('server1')
    await cluster.pass(5000)
    expect(dials()).toBe(dialsBefore)
  })
})
