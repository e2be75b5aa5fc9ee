/**
 * Runs random histories of the engine. A failure prints the command that reproduces it.
 *
 * Usage: `npm run simulate -- [histories] [first seed] [--servers N | --sites | --topologies |
 * --lasting | --joins | --scenes] [--mixed] [--verbose] [--first]`
 */
import { parseArgs } from 'node:util'
import { Fingerprint } from './fingerprint.ts'
import { simulateJoins } from './generators/joins.ts'
import { simulateLasting } from './generators/lasting-values.ts'
import { simulateOneNetwork } from './generators/one-network.ts'
import { simulateRareScenarios } from './generators/rare-scenarios.ts'
import type { HistoryOptions } from './generators/settings.ts'
import { simulateSites } from './generators/sites.ts'
import { simulateTopology } from './generators/topologies/history.ts'
import { deadlineKinds } from './oracle/deadlines.ts'
import { runHistories } from './run-histories.ts'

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
const [kind, run = simulateOneNetwork] =
  Object.entries(simulators).find(([name]) => values[name as keyof typeof simulators]) ?? []

if (values.mixed && !(values.lasting || values.joins || values.topologies)) {
  throw new Error('--mixed needs --topologies, --lasting or --joins')
}

const onAction = (line: string): void => void (values.trace && process.stdout.write(line))
const fingerprint = values.hash || values.trace ? new Fingerprint(onAction) : undefined

const kindFlag = kind === undefined ? `--servers ${values.servers}` : `--${kind}`
const flags = values.mixed ? `${kindFlag} --mixed` : kindFlag

const faults = { random: [] as string[], scripted: [] as string[] }
const options: HistoryOptions = {
  size: Number(values.servers),
  isMixed: values.mixed,
  isVerbose: values.verbose,
  onFault: (deadline, origin) => void faults[origin].push(deadline ?? 'none'),
}

await runHistories(
  {
    firstSeed,
    count: historyCount,
    stopsAtFailure: values.first,
    hasOwnOutput: values.verbose || fingerprint !== undefined,
    commandOf: (seed) => `npm run simulate -- 1 ${seed} ${flags}`,
  },
  (seed) =>
    run(seed, options).finally(() => {
      if (fingerprint === undefined) return
      process.stdout.write(`seed ${seed}: ${fingerprint.takeDigest()}\n`)
    }),
)
if (kind === undefined) {
  process.stdout.write('The faults that lasted until each deadline, beside an observer:\n')
  for (const [deadline, title] of Object.entries({ ...deadlineKinds, none: 'no deadline' })) {
    const counts = Object.entries(faults).map(
      ([origin, deadlines]) => `${deadlines.filter((each) => each === deadline).length} ${origin}`,
    )
    process.stdout.write(`  ${title}: ${counts.join(', ')}\n`)
  }
}
