/** Measures Lampfield, and other products beside it, on hosts that exist only while it runs. See README.md in this folder. */
import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { cpus, loadavg } from 'node:os'
import { parseArgs } from 'node:util'
import { buildLampfield, prepareMachine } from './cluster.ts'
import { products } from './products.ts'
import { leftOutOf, plotOf, tableOf, writeReadme, type Result } from './report.ts'
import { suites } from './suites.ts'

// The first process of a process namespace ignores signals unless it handles them. With its end the kernel ends all others.
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.on(signal, () => process.exit(130))
// When a participant fails, all waits for it are rejected. The first one is reported.
process.on('unhandledRejection', () => {})

const usage = `npm run bench -- [options]

  --only SUITE         only this suite: ${Object.keys(suites).join(', ')}
  --product NAME       compare only with this product: ${Object.keys(products).join(', ')}
  --rounds N           repeat each suite N times (default 1)
  --against CHECKOUT   measure the Lampfield of another checkout by turns with this one
  --readme             write the figures into bench/README.md: of all suites, or of those in --only
  --help               print this text

--only and --product can be given several times.
`

function readOptions() {
  try {
    return parseArgs({
      options: {
        only: { type: 'string', multiple: true },
        product: { type: 'string', multiple: true, default: Object.keys(products) },
        rounds: { type: 'string', default: '1' },
        against: { type: 'string' },
        readme: { type: 'boolean', default: false },
        help: { type: 'boolean', short: 'h', default: false },
      },
    }).values
  } catch (error) {
    fail(`${(error as Error).message}\n\n${usage}`)
  }
}

const options = readOptions()
if (options.help) {
  process.stdout.write(usage)
  process.exit()
}
if (!/^[1-9]\d*$/.test(options.rounds)) fail(`--rounds is "${options.rounds}": use a number from 1`)

/** Stops with a sentence when there is no such name. */
function pick<Value>(from: Readonly<Record<string, Value>>, names: readonly string[]): [string, Value][] {
  return names.map((name) => {
    const value = from[name]
    if (value === undefined) fail(`there is no "${name}": use one of ${Object.keys(from).join(', ')}`)
    return [name, value]
  })
}

function fail(sentence: string): never {
  process.stderr.write(`${sentence}\n`)
  process.exit(2)
}

if (options.readme && options.against !== undefined) fail('--readme tells the figures of this checkout: leave out --against')

const git = (...args: readonly string[]): string => execFileSync('git', args, { encoding: 'utf8' }).trim()
if (options.readme && git('status', '--porcelain', 'src', 'package-lock.json') !== '')
  fail('bench/README.md tells the figures of one revision: commit the changes in src first')
const machine = `${cpus().length} cores, ${cpus()[0]?.model.trim()}, Node ${process.version}, revision ${git('rev-parse', '--short', 'HEAD')}`
const startedAt = Date.now()
const print = (text: string): void => void process.stdout.write(`${text}\n`)
const progress = (text: string): void =>
  void process.stderr.write(`${String(Math.round((Date.now() - startedAt) / 1000)).padStart(4)} s  ${text}\n`)

// Each of these takes minutes.
const unusual = options.readme ? [] : ['asterisk', 'names', 'scale', 'convergence']
const selected = pick(suites, options.only ?? Object.keys(suites).filter((name) => !unusual.includes(name)))
const compared = pick(products, options.product).filter(([name, { files = {} }]) => {
  const missing = Object.entries(files).filter(([file]) => !existsSync(file))
  if (missing.length > 0)
    print(`Left out: ${name}, because it is not installed (apt install ${missing.map(([, debianPackage]) => debianPackage).join(' ')})`)
  return missing.length === 0
})

print(`${machine}, load before: ${loadavg()[0]!.toFixed(1)}`)
prepareMachine()
const builds = new Map([['', await buildLampfield('.', 'lampfield')]])
if (options.against !== undefined) builds.set(` (${options.against})`, await buildLampfield(options.against, 'other'))

const folder = '.artifacts/bench'
mkdirSync(folder, { recursive: true })
for (const [name, suite] of selected) {
  const result: Result = {
    name,
    title: suite.title,
    about: suite.about ?? {},
    isCurve: suite.isCurve ?? false,
    figures: new Map(),
    leftOut: new Map(),
  }
  for (let round = 0; round < Number(options.rounds); round += 1) {
    // By turns, so that both builds meet the same load of the machine.
    for (const [label, lampfield] of builds) {
      await suite.run({
        lampfield,
        // The other products do not depend on the checkout.
        products: compared.filter(([product]) => label === '' || product.startsWith('Lampfield')),
        progress: (text) => progress(`${name}: ${text}${label}`),
        leaveOut: (product, reason) => result.leftOut.set(product + label, reason),
        add(measure, row, ...samples) {
          const rows = result.figures.get(measure) ?? new Map<string, number[]>()
          result.figures.set(measure, rows.set(row + label, [...(rows.get(row + label) ?? []), ...samples]))
        },
      })
    }
  }
  const figures = Object.fromEntries([...result.figures].map(([measure, rows]) => [measure, Object.fromEntries(rows)]))
  writeFileSync(`${folder}/${name}.json`, JSON.stringify({ name, title: suite.title, machine, figures }))
  writeFileSync(`${folder}/${name}.svg`, plotOf(result))
  print(`\n${suite.title}\n\n${tableOf(result)}`)
  for (const sentence of leftOutOf(result)) print(`\n${sentence}`)
  if (options.readme) writeReadme(result, `${machine}, load ${loadavg()[0]!.toFixed(1)}`)
}
print(`\nEvery sample and a plot of each suite: ${folder}`)
process.exit()
