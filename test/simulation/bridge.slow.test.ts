import { describe, test } from 'vitest'
import { simulate } from './generators/bridge.ts'

describe('random histories of the bridge', () => {
  test.each(Array.from({ length: 10 }, (_, index) => index + 1))(
    'invariant 11 holds with seed %i',
    async (seed) => {
      await simulate(seed).catch((cause: Error) => {
        throw new Error(
          `${cause.message}\nRepeat it with: npm run simulate:bridge -- 1 ${seed} --verbose`,
          { cause },
        )
      })
    },
  )
})
