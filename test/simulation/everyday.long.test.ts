import { createNode } from 'lampfield'
import { describe, expect, test } from 'vitest'
import { libraryOf } from '../support/releases.ts'
import { cases, compareReleases, tableHeading, formatRow } from './everyday/comparison.ts'

/**
 * The cases to run. The ten-site meshes are the slowest, so each scenario runs on a mesh only once.
 */
const sampledCases = cases.filter(
  ({ name }) => !name.includes('mesh') || name.endsWith('80ms idle peer-off'),
)

describe('the everyday comparison', () => {
  test.for(sampledCases)(
    'finds nothing clearly worse than in the last release: $name',
    async (testCase) => {
      const comparison = await compareReleases(testCase, createNode, await libraryOf('0.9'))
      expect(comparison.worse, `\n${tableHeading}\n${formatRow(testCase, comparison)}\n`).toEqual(
        [],
      )
    },
  )

  test.for([
    ['0.7', '0.6', 'job relay idle complete', 'lost'],
    ['0.7', '0.6', 'start-new lan idle peer-frozen', 'readyMs'],
    ['0.8', '0.7', 'late-network subnets idle complete', 'stale'],
  ] as const)(
    'finds that %s is worse than %s in the case "%s"',
    async ([release, earlier, name, measure]) => {
      const testCase = cases.find((other) => other.name === name)!
      const { worse } = await compareReleases(
        testCase,
        await libraryOf(release),
        await libraryOf(earlier),
      )
      expect(worse).toContain(measure)
    },
  )
})
