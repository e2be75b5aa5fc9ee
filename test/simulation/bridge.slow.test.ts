import { describe, test } from 'vitest'
import { simulate } from './generators/bridge.ts'
import { withMutantSeeds } from './mutants/mutants.ts'

const seeds = Array.from({ length: 10 }, (_, index) => index + 1)

describe('random histories of the bridge', () => {
  test.each(withMutantSeeds(seeds, 'bridge'))('invariant 11 holds with seed %i', async (seed) => {
    await simulate(seed).catch((cause: Error) => {
      throw new Error(
        `${cause.message}\nRepeat it with: npm run simulate:bridge -- 1 ${seed} --verbose`,
        { cause },
      )
    })
  })
})
