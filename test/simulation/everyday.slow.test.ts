import { createNode } from 'lampfield'
import { describe, expect, test } from 'vitest'
import { isFullLevel } from '../support/level.ts'
import { libraryOf, lastRelease } from '../support/releases.ts'
import { cases, compareReleases, tableHeading, formatRow } from './everyday/comparison.ts'

const smallCases = cases.filter(({ name }) => !name.includes('mesh'))
/** The ten-site meshes are the slowest networks, so each scenario runs on a mesh only once. */
const meshCases = cases.filter(({ name }) => name.endsWith('mesh-80ms idle peer-off'))
/** In these cases, the feed of a restarted server competes with the syncs of nine busy sites. */
const busyRestarts = cases.filter(({ name }) =>
  /^rolling-restart mesh-.* busy peer-off$/.test(name),
)

// The gate takes every seventh case, a stride that meets each scenario, network, load and absence.
const sampledCases = isFullLevel
  ? [...smallCases, ...meshCases, ...busyRestarts]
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
})
