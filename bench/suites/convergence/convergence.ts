import {
  describeNetwork,
  scenarioOf,
  Simulation,
  simulationFlags,
} from '../../harness/simulation.ts'
import {
  byClusterSize,
  formatCount,
  type Bench,
  type Row,
  type Sizes,
  type Suite,
} from '../../harness/suite.ts'

function nodeCountsOf({ nodes, isQuick, isPublished }: Sizes): readonly number[] {
  if (isPublished) return nodes ?? [10, 30, 100]
  return nodes ?? (isQuick ? [3, 10, 25, 50] : [3, 10, 30, 100, 200])
}

/** Uses simulation, to cover clusters too large to run on one machine. */
export const convergence: Suite = {
  question: 'How much traffic does a node receive until a simulated cluster has converged?',
  title: (sizes) =>
    `What one node receives until the cluster has converged, after each node has changed ${formatCount(scenarioOf(sizes).keys, 'key')} at the same moment. ${describeNetwork(sizes)}`,
  network: 'simulated',
  flags: ['nodes', ...simulationFlags],
  axis: { label: 'simulated nodes', scale: 'linear' },
  ...byClusterSize(nodeCountsOf, measureTraffic),
}

async function measureTraffic(bench: Bench, row: Row, nodes: number): Promise<void> {
  const simulation = await Simulation.start(bench, { ...scenarioOf(bench.sizes), nodes })

  // On a LAN without loss, the time would merely equal the simulated delay of one message.
  const reportsTime = simulation.scenario.lossPercent > 0 || bench.sizes.latencyMs !== undefined

  // Leave the first round unmeasured, because creating keys takes more bytes than changing them.
  simulation.writeRound(0)
  await simulation.converge()

  for (const round of simulation.rounds(5)) {
    await simulation.pause(100)
    simulation.writeRound(round + 1)
    const { bytes, messages } = await simulation.trafficDuring(async () => {
      const elapsedMs = await simulation.converge()
      if (reportsTime) row.add('time to converge (ms)', elapsedMs)
    })

    row.add('received by each node (messages)', messages)
    row.add('received by each node (kB)', bytes / 1000)
  }
}
