import { test } from 'vitest'
import { simulate } from '../cluster/simulate.ts'

test.each(Array.from({ length: 20 }, (_, index) => index + 11))(
  'invariants 1 to 10 hold in the random history %i of 8 servers',
  async (seed) => {
    await simulate(seed).catch((cause: Error) => {
      throw new Error(`${cause.message}\nRepeat it with: npm run simulate -- 1 ${seed} --verbose`, { cause })
    })
  },
)
