/** The command line of the bench. A bad one is refused before anything is built. */
import { spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { parseArgs } from 'node:util'
import { products } from './products.ts'
import type { Question } from './harness/suite.ts'
import { suites } from './suites.ts'

const names = Object.keys(suites)
const byDefault = ['real', 'convergence', 'loss', 'cuts']
/** Each of these takes minutes. */
const slow = ['tcp-loss', 'cost', 'scale', 'asterisk']
/** The limit of the manual. */
const entriesMax = 100_000

const usage = `npm run bench -- [options]

Measures convergence: of real nodes on the loopback interface, then of simulated clusters. This needs only Node.js.

Sizes. A LIST has commas. Each curve has a point for each value of its own list, and takes the first value of the others.
  --nodes LIST         nodes in the cluster, 2 to 200
  --keys N             keys that each node changes
  --loss LIST          packet loss in percent, 0 to 50; for the simulated suites and tcp-loss
  --partition LIST     length of a simulated partition in seconds, up to 3600
  --seed N             seed of the simulation (default 1)
  --heartbeat MS       heartbeat interval in the suite cost (default 5000)

Suites. By default: ${byDefault.join(', ')}. Most others need Linux network namespaces.
  --only SUITE         only this suite: ${names.join(', ')}
  --all                all suites but ${slow.join(', ')}
  --product NAME       in versus, compare only with this product: ${Object.keys(products).join(', ')}
  --rounds N           repeat each suite N times (default 1)
  --against SOURCE     also measure a git revision, or the directory of another checkout, by turns with this one

Output
  --json               print every sample as JSON, and the tables on standard error
  --out DIRECTORY      where the page with the plots and the samples go (default .artifacts/bench)
  --readme             write the figures into bench/README.md: of all suites, or of those chosen
  --help               print this text

--only and --product can be given several times. Ctrl-C stops the run and keeps the rows so far.
`

export interface Options {
  readonly suites: readonly string[]
  readonly products: readonly string[]
  readonly question: Question
  readonly rounds: number
  readonly against: string | undefined
  readonly json: boolean
  readonly out: string
  readonly readme: boolean
}

export function refuse(sentence: string): never {
  process.stderr.write(`${sentence}\n`)
  process.exit(2)
}

/** Undefined if it fails, as it does without git or outside a clone. */
export function git(...args: readonly string[]): string | undefined {
  const { status, stdout } = spawnSync('git', args, { encoding: 'utf8' })
  return status === 0 ? stdout.trim() : undefined
}

function parse() {
  const [text, list, flag] = [
    { type: 'string' },
    { type: 'string', multiple: true },
    { type: 'boolean', default: false },
  ] as const
  try {
    return parseArgs({
      options: {
        nodes: list,
        keys: text,
        loss: list,
        partition: list,
        seed: text,
        heartbeat: text,
        only: list,
        all: flag,
        product: list,
        rounds: text,
        against: text,
        json: flag,
        out: text,
        readme: flag,
        help: { ...flag, short: 'h' },
      },
    }).values
  } catch (error) {
    refuse(`${(error as Error).message}\n"npm run bench -- --help" lists the options`)
  }
}

function known(given: readonly string[], all: readonly string[]): string[] {
  for (const name of given) {
    if (!all.includes(name)) {
      refuse(`there is no ${JSON.stringify(name)}: use one of ${all.join(', ')}`)
    }
  }
  return [...new Set(given)]
}

export function readOptions(): Options {
  const values = parse()
  if (values.help) {
    process.stdout.write(usage)
    process.exit()
  }

  function numberOf(
    option: string,
    text: string,
    min: number,
    max: number,
    kind = 'whole number',
  ): number {
    const isNumber = (kind === 'number' ? /^\d*\.?\d+$/ : /^\d+$/).test(text.trim())
    if (!isNumber || Number(text) < min || Number(text) > max) {
      refuse(`--${option} is ${JSON.stringify(text)}: use a ${kind} from ${min} to ${max}`)
    }
    return Number(text)
  }
  const one = (
    option: 'keys' | 'seed' | 'heartbeat' | 'rounds',
    min: number,
    max: number,
  ): number | undefined =>
    values[option] === undefined ? undefined : numberOf(option, values[option], min, max)
  const list = (
    option: 'nodes' | 'loss' | 'partition',
    min: number,
    max: number,
    kind?: 'number',
  ): number[] | undefined =>
    values[option] && [
      ...new Set(
        values[option]
          .flatMap((texts) => texts.split(','))
          .map((text) => numberOf(option, text, min, max, kind)),
      ),
    ]

  const { only, all, product, against, json, out = '.artifacts/bench', readme } = values
  const question: Question = {
    nodes: list('nodes', 2, 200),
    keys: one('keys', 1, entriesMax),
    lossPercent: list('loss', 0, 50, 'number'),
    partitionSeconds: list('partition', 0.1, 3600, 'number'),
    seed: one('seed', 0, 2 ** 32 - 1) ?? 1,
    heartbeatMs: one('heartbeat', 100, 60_000) ?? 5000,
    isQuick: only === undefined && !readme,
  }
  const usual = names.filter((name) => !slow.includes(name))
  const unnamed = all ? usual : readme ? names : product === undefined ? byDefault : ['versus']
  const chosen = known(only ?? unnamed, names)
  const size = (['nodes', 'keys', 'loss', 'partition', 'seed', 'heartbeat'] as const).find(
    (option) => values[option] !== undefined,
  )
  if (size !== undefined && chosen.every((name) => suites[name]!.rows === undefined)) {
    refuse(`the sizes of ${chosen.join(', ')} are fixed: leave out --${size}`)
  }
  // Without --nodes, the largest cluster of the chosen suites.
  const largest = chosen.includes('convergence')
    ? question.isQuick
      ? 100
      : 200
    : chosen.includes('cost')
      ? 64
      : 10
  const nodes = Math.max(...(question.nodes ?? [largest]))
  if (nodes * (question.keys ?? 0) > entriesMax) {
    refuse(
      `${nodes} nodes with ${question.keys} keys each exceed the limit of ${entriesMax} entries: use fewer --nodes or --keys`,
    )
  }
  if (all && only !== undefined) refuse('--all and --only both choose the suites: leave out one')
  if (readme && against !== undefined) {
    refuse('--readme writes the figures of this checkout: leave out --against')
  }
  if (readme && git('status', '--porcelain', 'src', 'package-lock.json') !== '') {
    refuse('bench/README.md has the figures of one revision: commit the changes in src first')
  }
  if (
    against !== undefined &&
    !existsSync(`${against}/src`) &&
    git('cat-file', '-e', '--end-of-options', `${against}:src`) === undefined
  ) {
    refuse(
      `--against is ${JSON.stringify(against)}: use a git revision, or the directory of another checkout`,
    )
  }

  return {
    suites: chosen,
    products: known(product ?? Object.keys(products), Object.keys(products)),
    question,
    rounds: one('rounds', 1, 1000) ?? 1,
    against,
    json,
    out,
    readme,
  }
}
