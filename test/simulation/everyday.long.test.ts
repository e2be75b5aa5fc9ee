import { createNode } from 'lampfield'
import { describe, expect, test } from 'vitest'
import { atFullLevel, isFullLevel } from '../support/level.ts'
import { libraryOf, releasesSince } from '../support/releases.ts'
import { cases, compareReleases, tableHeading, formatRow } from './everyday/comparison.ts'

const lastRelease = releasesSince('0.2').at(-1)!

const smallCases = cases.filter(({ name }) => !name.includes('mesh'))
/** The ten-site meshes are the slowest networks, so each scenario runs on a mesh only once. */
const meshCases = cases.filter(({ name }) => name.endsWith('mesh-80ms idle peer-off'))

// The gate takes every seventh case, a stride that meets each scenario, network, load and absence.
const sampledCases = isFullLevel
  ? [...smallCases, ...meshCases]
  : smallCases.filter((_, index) => index % 7 === 0)

describe('the everyday comparison', () => {
  test.for(sampledCases)(
    'finds nothing clearly worse than in the last release: $name',
    async (testCase) => {
      const comparison = await compareReleases(testCase, createNode, await libraryOf(lastRelease))
      expect(comparison.worse, `\n${tableHeading}\n${formatRow(testCase, comparison)}\n`).toEqual(
        [],
      )
    },
  )

  test.for(
    atFullLevel(
      ['0.7', '0.6', 'longer-job relay idle complete', 'lost'],
      ['0.7', '0.6', 'start-new lan idle peer-frozen', 'readyMs'],
      ['0.8', '0.7', 'late-network subnets idle complete', 'stale'],
      ['1.5', '1.4', 'new-entity lan idle complete', 'listedTwice'],
      ['1.5', '1.4', 'leader-cut-off large-lan idle peer-off', 'twoLeadersMs'],
    ),
  )(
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
