import { createNode } from 'lampfield'
import { describe, expect, test } from 'vitest'
import { libraryOf } from '../support/releases.ts'
import { cases, compare, heading, rowOf } from './everyday/comparison.ts'

/** Ten sites take most of the time, so each scenario meets them only once. */
const sample = cases.filter(
  ({ name }) => !name.includes('mesh') || name.endsWith('80ms idle peer-off'),
)

describe('the everyday comparison', () => {
  test.for(sample)('finds nothing clearly worse than in the last release: $name', async (each) => {
    const comparison = await compare(each, createNode, await libraryOf('0.7'))
    expect(comparison.worse, `\n${heading}\n${rowOf(each, comparison)}\n`).toEqual([])
  })

  test.for([
    ['job relay idle complete', 'lost'],
    ['start-new lan idle peer-frozen', 'readyMs'],
  ])('finds that 0.7 is worse than 0.6 in the case "%s"', async ([name, measure]) => {
    const each = cases.find((other) => other.name === name)!
    const { worse } = await compare(each, await libraryOf('0.7'), await libraryOf('0.6'))
    expect(worse).toContain(measure)
  })
})
