/**
 * Compares two releases in everyday scenarios, and prints the results as a table.
 *
 * Usage: `npm run simulate:everyday -- [regular expression for the cases] [--of 0.8] [--against
 * 0.7]`
 */
import { parseArgs } from 'node:util'
import { createNode } from 'lampfield'
import { libraryOf, revisions, type Release } from '../../support/releases.ts'
import { cases, compareReleases, tableHeading, formatRow } from './comparison.ts'

const releases = Object.keys(revisions)
const { positionals, values } = parseArgs({
  allowPositionals: true,
  options: {
    of: { type: 'string', default: 'today' },
    against: { type: 'string', default: releases.at(-1)! },
  },
})

async function loadEngine(release: string): Promise<typeof createNode> {
  if (release === 'today') return createNode
  if (releases.includes(release)) return libraryOf(release as Release)
  throw new Error(`there is no release ${release}: use today, ${releases.join(', ')}`)
}

const ours = await loadEngine(values.of)
const theirs = await loadEngine(values.against)
const selectedCases = cases.filter(({ name }) => new RegExp(positionals.join(' ')).test(name))

process.stdout.write(`${values.of} / ${values.against}\n${tableHeading}\n`)
let worseCount = 0
for (const testCase of selectedCases) {
  const comparison = await compareReleases(testCase, ours, theirs)
  if (comparison.worse.length > 0) worseCount += 1
  process.stdout.write(`${formatRow(testCase, comparison)}\n`)
}
process.stdout.write(`${worseCount} of ${selectedCases.length} cases are clearly worse\n`)
process.exitCode = worseCount === 0 && selectedCases.length > 0 ? 0 : 1
