import { describe, test } from 'vitest'
import { simulateBridge } from './generators/bridge.ts'
import { seedsOf, withRepeatCommand } from './seeds.ts'

describe('random histories of the bridge', () => {
  test.each(seedsOf({ gate: 4, full: 10, regressions: [9_870_029] }))(
    'invariants 11 and 21 hold with seed %i',
    async (seed) => {
      await withRepeatCommand(simulateBridge(seed), `npm run simulate -- bridge 1 ${seed}`)
    },
  )
})
