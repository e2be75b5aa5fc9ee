import { test } from 'vitest'
import { simulate } from './generators/bridge.ts'

test.each(Array.from({ length: 10 }, (_, index) => index + 1))(
  'invariant 11 holds in the random history %i of the bridge',
  async (seed) => {
    await simulate(seed).catch((cause: Error) => {
      throw new Error(
        `${cause.message}\nRepeat it with: npm run simulate:bridge -- 1 ${seed} --verbose`,
        { cause },
      )
    })
  },
)
