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
    const comparison = await compare(each, createNode, await libraryOf('0.8'))
    expect(comparison.worse, `\n${heading}\n${rowOf(each, comparison)}\n`).toEqual([])
  })

  test.for([
    ['0.7', '0.6', 'job relay idle complete', 'lost'],
    ['0.7', '0.6', 'start-new lan idle peer-frozen', 'readyMs'],
    ['0.8', '0.7', 'late-network subnets idle complete', 'stale'],
  ] as const)(
    'finds that %s is worse than %s in the case "%s"',
    async ([release, earlier, name, measure]) => {
      const each = cases.find((other) => other.name === name)!
      const { worse } = await compare(each, await libraryOf(release), await libraryOf(earlier))
      expect(worse).toContain(measure)
    },
  )
})
