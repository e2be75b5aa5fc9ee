/**
 * Random histories: `npm run simulate -- [histories] [first seed] [--servers N | --sites |
 * --topologies | --lasting | --joins | --scenes] [--mixed] [--verbose] [--first]`. A failure names
 * its seed, and the seed repeats it.
 */
import { AssertionError } from 'node:assert'
import { setImmediate } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { Fingerprint } from './fingerprint.ts'
import { simulateJoins } from './generators/joins.ts'
import { simulateLasting } from './generators/lasting-values.ts'
import { simulate } from './generators/one-network.ts'
import { simulateScenes } from './generators/rare-scenarios.ts'
import { simulateSites } from './generators/sites.ts'
import { simulateTopology } from './generators/topologies/history.ts'

const flag = { type: 'boolean', default: false } as const
const { positionals, values } = parseArgs({
  allowPositionals: true,
  options: {
    servers: { type: 'string', default: '8' },
    sites: flag,
    topologies: flag,
    lasting: flag,
    joins: flag,
    scenes: flag,
    mixed: flag,
    verbose: flag,
    first: flag,
    hash: flag,
    trace: flag,
  },
})
const [histories = 100, first = 1] = positionals.map(Number)

const kinds = {
  lasting: simulateLasting,
  joins: simulateJoins,
  topologies: simulateTopology,
  sites: simulateSites,
  scenes: simulateScenes,
}
const [, run = simulate] =
  Object.entries(kinds).find(([name]) => values[name as keyof typeof kinds]) ?? []

if (values.mixed && !(values.lasting || values.joins || values.topologies)) {
  throw new Error('--mixed needs --topologies, --lasting or --joins')
}

const onAction = (line: string): void => void (values.trace && process.stdout.write(line))
const fingerprint = values.hash || values.trace ? new Fingerprint(onAction) : undefined

let failed = 0
for (let seed = first; seed < first + histories && !(failed > 0 && values.first); seed += 1) {
  // The event loop holds on to earlier clusters until it turns.
  await setImmediate()

  const options = { size: Number(values.servers), isMixed: values.mixed, isVerbose: values.verbose }
  await run(seed, options).catch((error: Error) => {
    failed += 1
    process.stdout.write(
      `seed ${seed}: ${error instanceof AssertionError ? error.message : error.stack}\n`,
    )
  })
  if (fingerprint !== undefined) process.stdout.write(`seed ${seed}: ${fingerprint.take()}\n`)
}
process.stdout.write(`${failed} of ${histories} histories failed\n`)
process.exitCode = failed === 0 ? 0 : 1
