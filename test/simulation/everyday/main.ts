/** Compares two releases in everyday scenarios, and prints the results as a table. */
import { Option } from 'commander'
import { createNode } from 'lampfield'
import { libraryOf, revisions, type Release } from '../../support/releases.ts'
import { createCommand } from '../command-line.ts'
import { cases, compareReleases, tableHeading, formatRow } from './comparison.ts'

const releases = Object.keys(revisions)
const releaseOption = (flags: string, help: string, fallback: string): Option =>
  new Option(flags, help).choices(['today', ...releases]).default(fallback)

const command = createCommand(
  'simulate -- everyday',
  'Compares two releases in everyday scenarios.',
)
  .argument('[pattern...]', 'a regular expression that selects cases by their name')
  .addOption(releaseOption('--of <release>', 'the release to judge', 'today'))
  .addOption(releaseOption('--against <release>', 'the release to compare with', releases.at(-1)!))
  .parse()
const values = command.opts<Record<'of' | 'against', Release | 'today'>>()

function readPattern(): RegExp {
  try {
    return new RegExp(command.args.join(' '))
  } catch (error) {
    return command.error(`error: ${(error as SyntaxError).message}`)
  }
}

async function loadEngine(release: Release | 'today'): Promise<typeof createNode> {
  return release === 'today' ? createNode : libraryOf(release)
}

const pattern = readPattern()
const selectedCases = cases.filter(({ name }) => pattern.test(name))
if (selectedCases.length === 0) command.error(`error: no case matches ${pattern}`)

const ours = await loadEngine(values.of)
const theirs = await loadEngine(values.against)

process.stdout.write(`${values.of} / ${values.against}\n${tableHeading}\n`)
let worseCount = 0
for (const testCase of selectedCases) {
  const comparison = await compareReleases(testCase, ours, theirs)
  if (comparison.worse.length > 0) worseCount += 1
  process.stdout.write(`${formatRow(testCase, comparison)}\n`)
}
process.stdout.write(`${worseCount} of ${selectedCases.length} cases are clearly worse\n`)
process.exitCode = worseCount === 0 ? 0 : 1
