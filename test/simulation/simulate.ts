/**
 * Runs random histories of the engine. A failure prints the command that reproduces it, and
 * `npm run simulate -- --help` lists the options.
 */
import { Option } from 'commander'
import { parseWholeNumber } from './command-line.ts'
import { Fingerprint } from './fingerprint.ts'
import { simulateJoins } from './generators/joins.ts'
import { simulateLasting } from './generators/lasting-values.ts'
import { simulateLeaders } from './generators/leaders.ts'
import { simulateOneNetwork } from './generators/one-network.ts'
import { simulateRareScenarios } from './generators/rare-scenarios.ts'
import type { HistoryOptions } from './generators/settings.ts'
import { simulateSites } from './generators/sites.ts'
import { simulateTopology } from './generators/topologies/history.ts'
import { simulateTransfers } from './generators/transfers.ts'
import { deadlineKinds } from './oracle/deadlines.ts'
import { createHistoryCommand, runHistories, type HistoryFlags } from './run-histories.ts'

/** The kinds of history that have a flag. Without one, the histories take place on a single LAN. */
const kinds = {
  sites: { run: simulateSites, help: 'a head office and branches on WAN links' },
  topologies: { run: simulateTopology, help: 'random topologies with overlapping faults' },
  lasting: { run: simulateLasting, help: 'deletions, expiries, wrong clocks and damaged disks' },
  joins: { run: simulateJoins, help: 'empty servers that join across a WAN link' },
  transfers: { run: simulateTransfers, help: 'long transfers across a narrow link' },
  leaders: { run: simulateLeaders, help: 'tasks of lead that are drained, fail and are cut off' },
  scenes: { run: simulateRareScenarios, help: 'short scripted histories of rare situations' },
}
type Kind = keyof typeof kinds
const kindNames = Object.keys(kinds) as Kind[]

const command = createHistoryCommand('simulate --', 'Runs random histories of the engine.')
  .option('--mixed', 'give each server its own settings (--topologies, --lasting, --joins)', false)
  .optionsGroup('The kind of history (choose one):')
  .option('--servers <count>', 'this many servers on one LAN', parseWholeNumber, 8)
for (const name of kindNames) {
  const otherKinds = ['servers', ...kindNames].filter((other) => other !== name)
  command.addOption(new Option(`--${name}`, kinds[name].help).conflicts(otherKinds))
}
command.addHelpText(
  'after',
  `
Other simulations, each with its own --help:
  npm run simulate -- bridge     random histories of servers with a scripted Asterisk
  npm run simulate -- everyday   compares two releases in everyday scenarios
  npm run simulate -- mutants    checks that a history or test catches each mutant`,
)
command.parse()

const [historyCount, firstSeed] = command.processedArgs as [number, number]
const values = command.opts<
  HistoryFlags & Partial<Record<Kind, true>> & { servers: number; mixed: boolean }
>()
const kind = kindNames.find((name) => values[name])
const run = kind === undefined ? simulateOneNetwork : kinds[kind].run

if (values.mixed && !(values.lasting || values.joins || values.topologies)) {
  command.error('error: --mixed needs --topologies, --lasting or --joins')
}

const onAction = (line: string): void => void (values.trace && process.stdout.write(line))
const fingerprint = values.hash || values.trace ? new Fingerprint(onAction) : undefined

const kindFlag = kind === undefined ? `--servers ${values.servers}` : `--${kind}`
const flags = values.mixed ? `${kindFlag} --mixed` : kindFlag

const faults = { random: [] as string[], scripted: [] as string[] }
const options: HistoryOptions = {
  size: values.servers,
  isMixed: values.mixed,
  isVerbose: values.verbose,
  onFault: (deadline, origin) => void faults[origin].push(deadline ?? 'none'),
}

/** Lists how many faults have reached each deadline. Only histories on a single LAN count them. */
function formatFaultCounts(): string {
  let text = 'The faults that lasted until each deadline, beside an observer:\n'
  for (const [deadline, title] of Object.entries({ ...deadlineKinds, none: 'no deadline' })) {
    const counts = Object.entries(faults).map(
      ([origin, deadlines]) => `${deadlines.filter((each) => each === deadline).length} ${origin}`,
    )
    text += `  ${title}: ${counts.join(', ')}\n`
  }
  return text
}

await runHistories(
  {
    firstSeed,
    count: historyCount,
    stopsAtFailure: values.first,
    hasOwnOutput: values.verbose || fingerprint !== undefined,
    commandOf: (seed) => `npm run simulate -- 1 ${seed} ${flags}`,
    ...(kind === undefined ? { formatStatistics: formatFaultCounts } : {}),
  },
  (seed) =>
    run(seed, options).finally(() => {
      if (fingerprint === undefined) return
      process.stdout.write(`seed ${seed}: ${fingerprint.takeDigest()}\n`)
    }),
)
