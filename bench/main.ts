/**
 * Runs the chosen suites one after the other, and prints and stores their figures. See README.md in
 * this folder.
 */
import { spawn, spawnSync } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { cpus, loadavg } from 'node:os'
import { join } from 'node:path'
import { buildLampfield } from './harness/build.ts'
import { killGroup } from './harness/host.ts'
import { git, readOptions, refuse } from './options.ts'
import { products } from './products.ts'
import { installCommandsOf } from './products/product.ts'
import { writeReadme } from './report/readme.ts'
import {
  dataOf,
  format,
  leftOutOf,
  pageOf,
  plotOf,
  resultOf,
  RowPrinter,
  tableOf,
  type Result,
} from './report/report.ts'
import type { Job, Report } from './runner.ts'
import type { Suite } from './harness/suite.ts'
import { suites } from './suites.ts'

const options = readOptions()
const { question, against, out } = options
const revision = git('rev-parse', '--short', 'HEAD') ?? 'unknown'
const machine = `${cpus().length} cores, ${cpus()[0]?.model.trim()}, Node ${process.version}, revision ${revision}`
const load = (): number => loadavg()[0]!

/**
 * The kernel removes all processes, networks and mounts of these namespaces with their first
 * process, whatever ends it.
 */
const unshare = [
  ...(process.getuid?.() === 0 ? [] : ['--map-root-user']),
  ...'--mount --net --pid --fork --kill-child --mount-proc'.split(' '),
]
/** Only root has the tools for networks on its path. */
const env = { ...process.env, PATH: `${process.env['PATH']}:/usr/sbin:/sbin` }

/** On a terminal, the last line says what is running, until the next text replaces it. */
const eraseLine = process.stderr.isTTY ? '\r\u001B[K' : ''
function print(text: string): void {
  process.stderr.write(eraseLine)
  ;(options.json ? process.stderr : process.stdout).write(`${text}\n`)
}

/** Why this machine cannot run a suite. */
function obstacleTo({ network, needs = [] }: Suite): string | undefined {
  if (network !== undefined) return undefined
  const works = (program: string, ...args: readonly string[]): boolean =>
    spawnSync(program, args, { env }).status === 0
  if (!works('unshare', ...unshare, 'ip', 'link', 'add', 'switch', 'type', 'bridge')) {
    return 'it needs Linux network namespaces: unshare, ip, and root or user namespaces'
  }
  const missing = ['openssl', ...needs].filter(
    (command) => !works('sh', '-c', 'command -v "$0"', command),
  )
  return missing.length > 0 ? `it needs ${missing.join(' and ')}` : undefined
}

/**
 * Resolves with the reason if the suite fails. All its processes are killed when it ends, and when
 * this process exits.
 */
function runJob(
  job: Job,
  onReport: (report: Exclude<Report, { is: 'end' }>) => void,
): Promise<string | undefined> {
  const node = [process.execPath, '--import', 'tsx', join(import.meta.dirname, 'runner.ts')]
  const [program, ...args] =
    suites[job.suite]!.network === undefined ? ['unshare', ...unshare, ...node] : node
  const runner = spawn(program!, args, {
    stdio: ['ignore', process.stderr, process.stderr, 'ipc'],
    detached: true,
    env,
  })
  const kill = (): void => killGroup(runner)
  process.prependListener('exit', kill)
  runner.send(job)
  return new Promise<string | undefined>((resolve) => {
    runner.on('message', (report: Report) =>
      report.is === 'end' ? resolve(report.error) : onReport(report),
    )
    runner.on('exit', (code, signal) => resolve(`its process exited with ${signal ?? code}`))
  }).finally(() => {
    kill()
    process.off('exit', kill)
  })
}

/** The products that are installed. The others are left out of the result. */
function installed({ leftOut }: Result): string[] {
  return options.products.filter((name) => {
    const commands = installCommandsOf(products[name]!)
    if (commands.length > 0) leftOut.set(name, `it is not installed (${commands.join(' && ')})`)
    return commands.length === 0
  })
}

const results: Result[] = []
const obstacles = new Map(options.suites.map((name) => [name, obstacleTo(suites[name]!)]))
const stepsOf = (name: string): number =>
  obstacles.get(name) === undefined ? (suites[name]!.rows?.(question).length ?? 1) : 0
const stepCount =
  options.suites.reduce((sum, name) => sum + stepsOf(name), 0) *
  options.rounds *
  (against === undefined ? 1 : 2)
let stepsDone = 0

/** Returns whether it ran to its end. `builds` has the built files by the label of their rows. */
async function runSuite(result: Result, builds: ReadonlyMap<string, string>): Promise<boolean> {
  const { name } = result
  const rows = suites[name]!.rows?.(question)
  const labelled = rows?.flatMap((row) => [...builds.keys()].map((label) => row + label))
  const printer = labelled && new RowPrinter(result, labelled, stepCount)
  const compared = name === 'versus' ? installed(result) : []
  for (let round = 0; round < options.rounds; round += 1) {
    // By turns, so that both builds meet the same load of the machine.
    for (const [label, lampfield] of builds) {
      let current: { readonly step: number; readonly row: string } | undefined
      const printRow = (): void =>
        current && printer?.linesOf(current.step, current.row).forEach(print)
      // The other products do not depend on the checkout.
      const job = {
        suite: name,
        lampfield,
        products: compared.filter((each) => label === '' || each.startsWith('Lampfield')),
        question,
      }
      const error = await runJob(job, (report) => {
        if (report.is === 'left out') result.leftOut.set(report.what + label, report.reason)
        else if (report.is === 'plot') result.plot ??= report.svg
        else if (report.is === 'samples') {
          const [byRow, row] = [
            result.figures.get(report.measure) ?? new Map<string, number[]>(),
            report.row + label,
          ]
          result.figures.set(
            report.measure,
            byRow.set(row, [...(byRow.get(row) ?? []), ...report.samples]),
          )
        } else {
          printRow()
          current = {
            step: stepsDone + 1 + (rows?.indexOf(report.text) ?? 0),
            row: report.text + label,
          }
          const line = `step ${current.step} of ${stepCount}, ${name}: ${current.row}`
          if (process.stderr.isTTY) {
            process.stderr.write(eraseLine + line.slice(0, process.stderr.columns - 1))
          } else if (rows === undefined) process.stderr.write(`${line}\n`)
        }
      })
      printRow()
      stepsDone += stepsOf(name)
      if (error === undefined) continue
      result.leftOut.set(`the rest of ${name}${label}`, `it failed: ${error}`)
      return false
    }
  }
  return true
}

/** Prints what is not printed yet, and writes the files of a suite. */
function close(result: Result): void {
  const hasFigures = result.figures.size > 0
  if (hasFigures && suites[result.name]!.rows === undefined) print(tableOf(result))
  for (const sentence of leftOutOf(result)) print(sentence)
  results.push(result)
  if (!hasFigures) return
  writeFileSync(join(out, `${result.name}.json`), JSON.stringify({ machine, ...dataOf(result) }))
  writeFileSync(join(out, `${result.name}.svg`), plotOf(result))
}

let isEnding = false
function end(code: number): void {
  isEnding = true
  writeFileSync(join(out, 'index.html'), pageOf(results, machine))
  print(`\nTables and plots: ${join(out, 'index.html')}`)
  const json = options.json
    ? `${JSON.stringify({ machine, isComplete: code === 0, suites: results.map(dataOf) })}\n`
    : ''
  // A pipe takes a long text in parts.
  process.stdout.write(json, () => process.exit(code))
}

try {
  mkdirSync(out, { recursive: true })
} catch (error) {
  refuse(`--out is ${JSON.stringify(out)}: ${(error as Error).message}`)
}
let running: Result | undefined
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
  process.on(signal, () => {
    // npm passes on the signal that the terminal has sent too.
    if (isEnding) return
    running?.leftOut.set(`the rest of ${running.name}`, 'the run was stopped')
    if (running !== undefined) close(running)
    end(130)
  })
}
// The reader of a pipe has gone, or the terminal.
for (const stream of [process.stdout, process.stderr]) stream.on('error', () => process.exit(1))

print(`${machine}, load before: ${format(load())}`)
const builds = new Map([['', await buildLampfield('.', 'lampfield')]])
if (against !== undefined) builds.set(` (${against})`, await buildLampfield(against, 'other'))
let hasFailed = false
for (const [name, obstacle] of obstacles) {
  const result = (running = resultOf(name, suites[name]!, question))
  const startedAt = performance.now()
  print(`\n${result.title}.\n`)
  if (obstacle !== undefined) result.leftOut.set(name, obstacle)
  else if (!(await runSuite(result, builds))) hasFailed = true
  else if (options.readme && result.figures.size > 0) writeReadme(result, { machine, load: load() })
  close(result)
  print(`\n${name} took ${format((performance.now() - startedAt) / 1000)} s.`)
}
end(hasFailed ? 1 : 0)
