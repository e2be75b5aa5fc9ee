/**
 * Runs random histories of the engine. A failure prints its seed, which reproduces it.
 *
 * Usage: `npm run simulate -- [histories] [first seed] [--servers N | --sites | --topologies |
 * --lasting | --joins | --scenes] [--mixed] [--verbose] [--first]`
 */
import { AssertionError } from 'node:assert'
import { setImmediate } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { Fingerprint } from './fingerprint.ts'
import { simulateJoins } from './generators/joins.ts'
import { simulateLasting } from './generators/lasting-values.ts'
import { simulateOneNetwork } from './generators/one-network.ts'
import { simulateRareScenarios } from './generators/rare-scenarios.ts'
import { simulateSites } from './generators/sites.ts'
import { simulateTopology } from './generators/topologies/history.ts'

const booleanFlag = { type: 'boolean', default: false } as const
const { positionals, values } = parseArgs({
  allowPositionals: true,
  options: {
    servers: { type: 'string', default: '8' },
    sites: booleanFlag,
    topologies: booleanFlag,
    lasting: booleanFlag,
    joins: booleanFlag,
    scenes: booleanFlag,
    mixed: booleanFlag,
    verbose: booleanFlag,
    first: booleanFlag,
    hash: booleanFlag,
    trace: booleanFlag,
  },
})
const [historyCount = 100, firstSeed = 1] = positionals.map(Number)

const simulators = {
  lasting: simulateLasting,
  joins: simulateJoins,
  topologies: simulateTopology,
  sites: simulateSites,
  scenes: simulateRareScenarios,
}
const [, run = simulateOneNetwork] =
  Object.entries(simulators).find(([name]) => values[name as keyof typeof simulators]) ?? []

if (values.mixed && !(values.lasting || values.joins || values.topologies)) {
  throw new Error('--mixed needs --topologies, --lasting or --joins')
}

const onAction = (line: string): void => void (values.trace && process.stdout.write(line))
const fingerprint = values.hash || values.trace ? new Fingerprint(onAction) : undefined

let failedCount = 0
for (
  let seed = firstSeed;
  seed < firstSeed + historyCount && !(failedCount > 0 && values.first);
  seed += 1
) {
  // Yield to the event loop, so that the clusters of earlier histories can be garbage collected.
  await setImmediate()

  const options = { size: Number(values.servers), isMixed: values.mixed, isVerbose: values.verbose }
  await run(seed, options).catch((error: Error) => {
    failedCount += 1
    process.stdout.write(
      `seed ${seed}: ${error instanceof AssertionError ? error.message : error.stack}\n`,
    )
  })
  if (fingerprint !== undefined) process.stdout.write(`seed ${seed}: ${fingerprint.takeDigest()}\n`)
}
process.stdout.write(`${failedCount} of ${historyCount} histories failed\n`)
process.exitCode = failedCount === 0 ? 0 : 1
