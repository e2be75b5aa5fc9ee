import {
  describeNetwork,
  scenarioOf,
  Simulation,
  simulationFlags,
} from '../../harness/simulation.ts'
import { formatCount, type Sizes, type Suite } from '../../harness/suite.ts'

const rowName = (percent: number): string => `${percent} % loss`

function lossPercentsOf({ lossPercent, isQuick }: Sizes): readonly number[] {
  return lossPercent ?? (isQuick ? [0, 1, 5, 20] : [0, 0.2, 1, 2, 5, 10, 20])
}

export const loss: Suite = {
  question: 'How fast does anti-entropy repair lost gossip in a simulated cluster?',
  title(sizes) {
    const { nodes, keys } = scenarioOf(sizes)
    return `Each of ${nodes} nodes changes ${formatCount(keys, 'key')} at the same moment. ${describeNetwork(sizes, { variesLoss: true })}`
  },
  network: 'simulated',
  flags: ['nodes', ...simulationFlags],
  axis: { label: 'lost messages (%)', scale: 'linear' },
  plan: (sizes) => ({
    rows: lossPercentsOf(sizes).map(rowName),
    nodesMax: scenarioOf(sizes).nodes,
  }),

  async run(bench) {
    for (const lossPercent of lossPercentsOf(bench.sizes)) {
      const row = bench.beginRow(rowName(lossPercent))
      const simulation = await Simulation.start(bench, { ...scenarioOf(bench.sizes), lossPercent })
      await simulation.measureRounds(row, bench.sizes.isQuick ? 9 : 21)
    }
  },
}
