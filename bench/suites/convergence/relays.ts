import {
  describeNetwork,
  scenarioOf,
  Simulation,
  simulationFlags,
} from '../../harness/simulation.ts'
import { canHoldKeys, formatCount, type Sizes, type Suite } from '../../harness/suite.ts'

/**
 * The numbers of relays (intermediate nodes) between the two ends of the simulated chain. Lampfield
 * supports at most 5.
 */
const relayCounts = [0, 1, 3, 5]
const nodesPerSite = 2

const nodeCountOf = (relays: number): number => (relays + 2) * nodesPerSite
const siteOf = (node: number): number => Math.floor(node / nodesPerSite)
const canConnect = (a: number, b: number): boolean => Math.abs(siteOf(a) - siteOf(b)) <= 1

/**
 * Returns the relay counts to measure, leaving out chains with so many nodes that their keys would
 * exceed the entry limit. The shortest chain is always included, so that an excessive `--keys`
 * causes a usage error rather than an empty run.
 */
const relayCountsOf = (sizes: Sizes): number[] =>
  relayCounts.filter((count) => count === 0 || canHoldKeys(nodeCountOf(count), sizes))

export const relays: Suite = {
  question: 'How fast do simulated nodes converge through a chain of relays?',
  title: (sizes) =>
    `Sites of ${nodesPerSite} nodes form a chain, and only adjacent sites can connect. Each node changes ${formatCount(scenarioOf(sizes).keys, 'key')} at the same moment. ${describeNetwork(sizes)}`,
  network: 'simulated',
  flags: simulationFlags,
  axis: { label: 'relays between the ends of the chain', scale: 'linear' },
  plan: (sizes) => ({
    rows: relayCountsOf(sizes).map((count) => formatCount(count, 'relay')),
    nodesMax: Math.max(...relayCountsOf(sizes).map(nodeCountOf)),
  }),

  async run(bench) {
    if (relayCountsOf(bench.sizes).length < relayCounts.length) {
      bench.leaveOut('the longer chains', 'their keys exceed the limit of entries')
    }

    for (const count of relayCountsOf(bench.sizes)) {
      const row = bench.beginRow(formatCount(count, 'relay'))
      const scenario = { ...scenarioOf(bench.sizes), nodes: nodeCountOf(count), canConnect }
      const simulation = await Simulation.start(bench, scenario)
      await simulation.measureRounds(row, bench.sizes.isQuick ? 5 : 21)
    }
  },
}
