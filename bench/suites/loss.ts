/** How fast anti-entropy repairs lost gossip. */
import { lossModel, scenarioOf, Simulation } from '../harness/simulation.ts'
import { counted, type Sizes, type Suite } from '../harness/suite.ts'

const rowOf = (percent: number): string => `${percent} % loss`

function percentsOf({ lossPercent, isQuick }: Sizes): readonly number[] {
  return lossPercent ?? (isQuick ? [0, 1, 5, 20] : [0, 0.2, 1, 2, 5, 10, 20])
}

export const loss: Suite = {
  title(sizes) {
    const { nodes, keys } = scenarioOf(sizes)
    return `Each of ${nodes} nodes changes ${counted(keys, 'key')} at the same moment. ${lossModel}. Seed ${sizes.seed}`
  },
  network: 'simulated',
  axis: { label: 'lost messages (%)', scale: 'linear' },
  plan: (sizes) => ({ rows: percentsOf(sizes).map(rowOf), nodesMax: scenarioOf(sizes).nodes }),

  async run(bench) {
    for (const lossPercent of percentsOf(bench.sizes)) {
      const row = bench.begin(rowOf(lossPercent))
      const simulation = await Simulation.start(bench, { ...scenarioOf(bench.sizes), lossPercent })
      await simulation.measureRounds(row, bench.sizes.isQuick ? 9 : 21)
    }
  },
}
