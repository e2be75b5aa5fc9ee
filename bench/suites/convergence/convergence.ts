/**
 * Varies one property of a simulated cluster at a time. Simulation covers clusters that are too
 * large for one machine, and partitions that are too long to wait for.
 */
import {
  canHoldKeys,
  formatCount,
  minQuotedSamples,
  type Curve,
  type Experiment,
  type Row,
  type Sizes,
} from '../../harness/experiment.ts'
import { describeNetwork, scenarioOf, Simulation, type Scenario } from '../../harness/simulation.ts'

/** The numbers of relays between the two ends of a chain of sites. Lampfield supports at most 5. */
const relayCounts = [0, 1, 3, 5]
const nodesPerSite = 2
const writeIntervalSeconds = 10
const lostGossipPercent = 5

const remarks = {
  processorTime:
    'The simulation ignores processor time, so it cannot show that code has become slower. To compare changes, use the suite "cluster-size".',
  loss: 'TCP retransmits a lost packet, and a round waits for its slowest connection. "--only packet-loss" measures real nodes.',
  lostGossip: `In the row "repair of lost gossip", ${lostGossipPercent} % of the gossip messages never arrive, as when a connection breaks, and anti-entropy fetches their changes.`,
  relays: `In the rows with relays, sites of ${nodesPerSite} nodes form a chain, and only adjacent sites can connect.`,
  partition: `A partition splits the cluster in half, and the nodes change their keys every ${writeIntervalSeconds} s. It ends without notice, up to 1 s later than stated, and times are from then. A short partition can heal more slowly than a long one, because its connections stay open, and TCP doubles its pause after each retransmission. "--only reconnection" measures real daemons, which also need processor time for new connections.`,
}

/** One row of the table. */
interface Case {
  readonly name: string
  readonly scenario: Scenario
  readonly remark?: string
  measure(simulation: Simulation, row: Row): Promise<void>
}

const curves: readonly Curve[] = [
  { rows: /nodes$/, label: 'simulated nodes', scale: 'linear' },
  { rows: /loss$/, label: 'packet loss (%)', scale: 'linear' },
  { rows: /relays?$/, label: 'relays between the ends of the chain', scale: 'linear' },
  { rows: /partition$/, label: 'duration of the partition (s)', scale: 'log' },
]

export const convergence: Experiment = {
  title(sizes) {
    const { nodes, keys } = scenarioOf(sizes)
    const size = sizes.isPublished
      ? ''
      : ` The rows for loss, lost gossip and partitions have ${nodes} nodes.`
    return `What one node receives until the cluster has converged, after each node has changed ${formatCount(keys, 'key')} at the same moment.${size} ${describeNetwork(sizes)}`
  },
  network: 'simulated',
  flags: ['nodes', 'keys', 'loss', 'latency', 'partition', 'seed'],
  curves,

  plan(sizes) {
    const cases = casesOf(sizes)
    const nodesMax = Math.max(...cases.map(({ scenario }) => scenario.nodes))
    return { rows: cases.map(({ name }) => name), nodesMax }
  },

  async run(bench) {
    bench.remark(remarks.processorTime)

    for (const { name, scenario, remark, measure } of casesOf(bench.sizes)) {
      if (remark !== undefined) bench.remark(remark)
      if (scenario.lossPercent > 0) bench.remark(remarks.loss)

      const row = bench.beginRow(name)
      await row.attempt(async () => measure(await Simulation.start(bench, scenario), row))
    }
  },
}

/** If the suite was chosen with `--only`, and lists were given, it measures only their rows. */
function casesOf(sizes: Sizes): Case[] {
  const { nodes, lossPercent, partitionSeconds, isQuick, isPublished } = sizes
  if (isPublished) return sizeCases(sizes, nodes ?? [10, 30, 100])

  if (!isQuick && (nodes ?? lossPercent ?? partitionSeconds) !== undefined) {
    return [
      ...sizeCases(sizes, nodes ?? []),
      ...lossCases(sizes, lossPercent ?? []),
      ...partitionCases(sizes, partitionSeconds ?? []),
    ]
  }

  const defaults = isQuick
    ? { nodes: [3, 10, 25, 50], loss: [0, 1, 5, 20], seconds: [1, 10, 60] }
    : { nodes: [3, 10, 30, 100, 200], loss: [0, 0.2, 1, 2, 5, 10, 20], seconds: [1, 10, 60, 600] }
  return [
    ...sizeCases(sizes, nodes ?? defaults.nodes),
    ...lossCases(sizes, lossPercent ?? defaults.loss),
    lostGossipCase(sizes),
    ...relayCases(sizes),
    ...partitionCases(sizes, partitionSeconds ?? defaults.seconds),
  ]
}

function sizeCases(sizes: Sizes, counts: readonly number[]): Case[] {
  return counts.map((nodes) => ({
    name: formatCount(nodes, 'node'),
    scenario: { ...scenarioOf(sizes), nodes },
    measure: (simulation, row) => simulation.measureRounds(row, minQuotedSamples),
  }))
}

function lossCases(sizes: Sizes, percents: readonly number[]): Case[] {
  return percents.map((lossPercent) => ({
    name: `${lossPercent} % loss`,
    scenario: { ...scenarioOf(sizes), lossPercent },
    measure: (simulation, row) => simulation.measureRounds(row, sizes.isQuick ? 9 : 21),
  }))
}

function lostGossipCase(sizes: Sizes): Case {
  return {
    name: 'repair of lost gossip',
    scenario: { ...scenarioOf(sizes), lostGossipPercent },
    remark: remarks.lostGossip,
    measure: (simulation, row) => simulation.measureRounds(row, sizes.isQuick ? 9 : 21),
  }
}

/** Leaves out the chains whose keys would exceed the limit of entries. */
function relayCases(sizes: Sizes): Case[] {
  const siteOf = (node: number): number => Math.floor(node / nodesPerSite)
  const canConnect = (a: number, b: number): boolean => Math.abs(siteOf(a) - siteOf(b)) <= 1

  const cases = relayCounts.map((relays): Case => ({
    name: formatCount(relays, 'relay'),
    scenario: { ...scenarioOf(sizes), nodes: (relays + 2) * nodesPerSite, canConnect },
    remark: remarks.relays,
    measure: (simulation, row) => simulation.measureRounds(row, sizes.isQuick ? 5 : 21),
  }))
  return cases.filter(({ scenario }) => canHoldKeys(scenario.nodes, sizes))
}

function partitionCases(sizes: Sizes, durations: readonly number[]): Case[] {
  return durations.map((seconds) => ({
    name: `${seconds} s partition`,
    scenario: scenarioOf(sizes),
    remark: remarks.partition,

    async measure(simulation, row) {
      for (const round of simulation.rounds(sizes.isQuick ? 3 : 5)) {
        if (round > 0) await simulation.pause(10_000)
        await writeDuringPartition(simulation, round, seconds)
        await simulation.measureConvergence(row)
      }
    },
  }))
}

async function writeDuringPartition(
  simulation: Simulation,
  round: number,
  seconds: number,
): Promise<void> {
  const { cluster } = simulation
  const half = cluster.servers.slice(0, cluster.servers.length / 2)
  cluster.hub.partition(half.map(({ name }) => name))

  // The value depends on the remaining time, so the last write always differs from that of the
  // previous partition. Otherwise a node with stale values could look converged.
  for (let remaining = seconds; remaining > 0; remaining -= writeIntervalSeconds) {
    simulation.writeRound(round + Math.ceil(remaining / writeIntervalSeconds))
    await cluster.pass(1000 * Math.min(writeIntervalSeconds, remaining))
  }
  await simulation.pause(0)
  cluster.hub.heal()
}
