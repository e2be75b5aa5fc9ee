import { describe, test } from 'vitest'
import { simulateJoins } from './generators/joins.ts'
import { simulateLasting } from './generators/lasting-values.ts'
import { simulate } from './generators/one-network.ts'
import { simulateRareScenarios } from './generators/rare-scenarios.ts'
import { simulateSites } from './generators/sites.ts'
import { simulateTopology } from './generators/topologies/history.ts'
import { withMutantSeeds } from './mutants/mutants.ts'

const seeds = (count: number): number[] => Array.from({ length: count }, (_, index) => index + 1)

const networkCases = (count: number, size: number): [seed: number, size: number][] =>
  withMutantSeeds(seeds(count), 'network', size).map((seed) => [seed, size])

// Seeds that once exposed a bug. Any change to the engine or a generator changes the history that a
// seed produces, so each bug also needs its own test, or an entry in `mutants/mutants.ts`.
const regressionCases: [seed: number, size: number][] = [
  [968, 8],
  [290, 3],
  [57, 8],
  [122, 8],
  [557, 8],
]

describe('random histories of the engine', () => {
  // Include clusters of two and three servers. They are the most common, and have no spare servers
  // that could mask a bug.
  test.each([
    ...networkCases(30, 8),
    ...networkCases(10, 2),
    ...networkCases(10, 3),
    ...regressionCases,
  ])('invariants 1 to 10 hold in the random history %i of %i servers', async (seed, size) => {
    await simulate(seed, { size }).catch((cause: Error) => {
      throw new Error(
        `${cause.message}\nRepeat it with: npm run simulate -- 1 ${seed} --servers ${size} --verbose`,
        { cause },
      )
    })
  })

  test.each(withMutantSeeds([1, 2, 3, 4, 5, 6, 19], 'sites'))(
    'invariants 1, 5, 9 and 10 hold in the random history %i of several sites',
    async (seed) => {
      await simulateSites(seed).catch((cause: Error) => {
        throw new Error(
          `${cause.message}\nRepeat it with: npm run simulate -- 1 ${seed} --sites --verbose`,
          { cause },
        )
      })
    },
  )

  test.each(withMutantSeeds([...seeds(30), 47, 179, 797], 'topologies'))(
    'invariants 1, 5, 8, 10, 14, 15, 20 and 21 hold in the random topology %i',
    async (seed) => {
      await simulateTopology(seed).catch((cause: Error) => {
        throw new Error(
          `${cause.message}\nRepeat it with: npm run simulate -- 1 ${seed} --topologies --verbose`,
          { cause },
        )
      })
    },
  )

  test.each(withMutantSeeds([...seeds(40), 119, 800], 'lasting'))(
    'invariants 1, 12, 13 and 16 hold in the random history %i of lasting values',
    async (seed) => {
      await simulateLasting(seed).catch((cause: Error) => {
        throw new Error(
          `${cause.message}\nRepeat it with: npm run simulate -- 1 ${seed} --lasting --verbose`,
          { cause },
        )
      })
    },
  )

  test.each(withMutantSeeds(seeds(30), 'joins'))(
    'invariants 8, 12, 14 and 19 hold in the random join %i',
    async (seed) => {
      await simulateJoins(seed).catch((cause: Error) => {
        throw new Error(
          `${cause.message}\nRepeat it with: npm run simulate -- 1 ${seed} --joins --verbose`,
          { cause },
        )
      })
    },
  )

  describe.each([
    ['topologies', simulateTopology, [6, 7, 8, 9, 10, 11, 14]],
    ['lasting', simulateLasting, seeds(8)],
    ['joins', simulateJoins, seeds(12)],
  ] as const)('of %s, with different settings on each server', (kind, run, chosen) => {
    test.each(chosen)('the invariants hold with seed %i', async (seed) => {
      await run(seed, { isMixed: true }).catch((cause: Error) => {
        throw new Error(
          `${cause.message}\nRepeat it with: npm run simulate -- 1 ${seed} --${kind} --mixed --verbose`,
          { cause },
        )
      })
    })
  })

  test.each(withMutantSeeds(seeds(5), 'scenes'))(
    'invariants 1, 5, 9 and 10 hold in the rare scenarios with seed %i',
    simulateRareScenarios,
  )
})
