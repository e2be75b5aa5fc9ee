/** `npm run simulate:everyday -- [regular expression for the cases] [--of 0.8] [--against 0.7]` */
import { parseArgs } from 'node:util'
import { createNode } from 'lampfield'
import { libraryOf, revisions, type Release } from '../../support/releases.ts'
import { cases, compare, heading, rowOf } from './comparison.ts'

const releases = Object.keys(revisions)
const { positionals, values } = parseArgs({
  allowPositionals: true,
  options: {
    of: { type: 'string', default: 'today' },
    against: { type: 'string', default: releases.at(-1)! },
  },
})

async function load(release: string): Promise<typeof createNode> {
  if (release === 'today') return createNode
  if (releases.includes(release)) return libraryOf(release as Release)
  throw new Error(`there is no release ${release}: use today, ${releases.join(', ')}`)
}

const ours = await load(values.of)
const theirs = await load(values.against)
const chosen = cases.filter(({ name }) => new RegExp(positionals.join(' ')).test(name))

process.stdout.write(`${values.of} / ${values.against}\n${heading}\n`)
let worseCount = 0
for (const each of chosen) {
  const comparison = await compare(each, ours, theirs)
  if (comparison.worse.length > 0) worseCount += 1
  process.stdout.write(`${rowOf(each, comparison)}\n`)
}
process.stdout.write(`${worseCount} of ${chosen.length} cases are clearly worse\n`)
process.exitCode = worseCount === 0 && chosen.length > 0 ? 0 : 1
