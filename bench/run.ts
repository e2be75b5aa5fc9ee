import { writeFileSync } from 'node:fs'
import { cpus, loadavg } from 'node:os'
import { join } from 'node:path'
import { buildGossipsub, buildLampfield, buildWorker } from './harness/build.ts'
import { sum } from './harness/numbers.ts'
import { now } from './harness/time.ts'
import { reasonToSkip, runJob, type Outcome } from './job.ts'
import type { Options } from './options.ts'
import { products } from './products.ts'
import { installCommandsOf } from './products/product.ts'
import { pageOf } from './report/page.ts'
import { plotOf } from './report/plots.ts'
import { publish } from './report/publish.ts'
import { labelOf, Result } from './report/result.ts'
import { format } from './report/statistics.ts'
import { markdownOf } from './report/table.ts'
import { Terminal } from './report/terminal.ts'
import { publishedSuites, suites } from './suites.ts'

const exitCodes = { complete: 0, failed: 1, interrupted: 130 }

interface Build {
  readonly lampfield: string
  readonly baseline?: string
}

/** Runs the chosen suites one after the other, prints and saves their results, and exits. */
export class Run {
  readonly #options: Options
  readonly #machine: string
  readonly #terminal: Terminal
  readonly #reasonsToSkip: ReadonlyMap<string, string | undefined>
  readonly #results: Result[] = []
  #stepsDone = 0
  #isExiting = false

  constructor(options: Options) {
    this.#options = options
    this.#machine = `${cpus().length} cores, ${cpus()[0]?.model.trim()}, Node ${process.version}, revision ${options.revision}`
    this.#reasonsToSkip = new Map(options.suites.map((name) => [name, reasonToSkip(suites[name]!)]))

    const runnable = options.suites.filter((name) => this.#reasonsToSkip.get(name) === undefined)
    const jobsPerSuite = options.rounds * (options.against === undefined ? 1 : 2)
    const stepCount = jobsPerSuite * sum(runnable.map((name) => this.#stepsOf(name)))
    this.#terminal = new Terminal(options.json ? process.stderr : process.stdout, stepCount)
  }

  async start(): Promise<void> {
    this.#terminal.print(`${this.#machine}, load before: ${format(loadavg()[0]!)}`)
    const builds = await this.#build()

    let hasFailed = false
    for (const name of this.#options.suites) {
      const startedAt = now()
      const result = new Result(name, suites[name]!, this.#options.sizes)
      this.#results.push(result)
      this.#terminal.printTitle(result)

      const outcome = await this.#runSuite(result, builds)
      this.#report(result)
      if (outcome.kind === 'failed') hasFailed = true
      else if (this.#options.readme && !result.isEmpty) this.#publish(result)
      this.#terminal.print(`\n${name} took ${format((now() - startedAt) / 1000)} s.`)
    }
    this.#exit(hasFailed ? 'failed' : 'complete')
  }

  /** Saves the rows so far. npm repeats the signal of the terminal, so this is called twice. */
  interrupt(): void {
    if (this.#isExiting) return

    const result = this.#results.at(-1)
    if (result !== undefined) {
      result.leftOut.set(`the rest of ${result.name}`, 'the run was stopped')
      this.#report(result)
    }
    this.#exit('interrupted')
  }

  async #build(): Promise<Build[]> {
    const { against } = this.#options
    await Promise.all([buildWorker(), buildGossipsub()])

    const own = { lampfield: await buildLampfield('.', 'lampfield') }
    if (against === undefined) return [own]
    return [own, { lampfield: await buildLampfield(against, 'other'), baseline: against }]
  }

  async #runSuite(result: Result, builds: readonly Build[]): Promise<Outcome> {
    const reason = this.#reasonsToSkip.get(result.name)
    if (reason !== undefined) {
      result.leftOut.set(result.name, reason)
      return { kind: 'done' }
    }

    // The builds take turns, so that both meet the same load of the machine.
    const turns = Array.from({ length: this.#options.rounds }, () => builds).flat()
    for (const build of turns) {
      const outcome = await this.#runJob(result, build)
      if (outcome.kind === 'failed') {
        const rest = labelOf({ name: `the rest of ${result.name}`, baseline: build.baseline })
        result.leftOut.set(rest, `it failed: ${outcome.reason}`)
        return outcome
      }
    }
    return { kind: 'done' }
  }

  async #runJob(result: Result, { lampfield, baseline }: Build): Promise<Outcome> {
    const { sizes, against } = this.#options
    const planned = this.#plannedRowsOf(result.name)
    const labelWidth = Math.max(
      ...planned.map((name) => labelOf({ name, baseline: against }).length),
    )
    const stepOf = (row: string): number => this.#stepsDone + Math.max(0, planned.indexOf(row)) + 1

    // A planned row is complete when the next one begins.
    let current = ''
    const printCurrent = (): void => {
      if (!planned.includes(current)) return
      this.#terminal.printRow(stepOf(current), result, { name: current, baseline }, labelWidth)
    }

    // The other products do not depend on the build, and run only once in a round.
    const isBaseline = baseline !== undefined
    const compared = this.#selectProducts(result).filter(
      (name) => !isBaseline || name.startsWith('Lampfield'),
    )
    const job = { suite: result.name, lampfield, isBaseline, products: compared, sizes }

    const outcome = await runJob(job, (event) => {
      switch (event.kind) {
        case 'begin':
          printCurrent()
          current = event.row
          this.#terminal.showProgress(stepOf(current), result, { name: current, baseline })
          break
        case 'samples':
          result.add({ name: event.row, baseline }, event.measure, event.samples)
          break
        case 'timeline':
          result.timeline ??= event.timeline
          break
        case 'remark':
          result.remarks.add(event.sentence)
          break
        case 'left out':
          result.leftOut.set(labelOf({ name: event.what, baseline }), event.reason)
          break
      }
    })

    printCurrent()
    this.#stepsDone += this.#stepsOf(result.name)
    return outcome
  }

  /** Returns the chosen products that are installed, and marks the others as left out. */
  #selectProducts({ name: suiteName, suite, leftOut }: Result): string[] {
    const published = this.#options.readme ? publishedSuites[suiteName]?.products : undefined
    const chosen = this.#options.products ?? published ?? Object.keys(products)

    const installed: string[] = []
    for (const name of chosen.filter((each) => suite.products?.includes(each))) {
      const commands = installCommandsOf(products[name]!)
      if (commands.length === 0) installed.push(name)
      else leftOut.set(name, `it is not installed (${commands.join(' && ')})`)
    }
    return installed
  }

  #plannedRowsOf(suite: string): readonly string[] {
    return suites[suite]!.plan?.(this.#options.sizes).rows ?? []
  }

  #stepsOf(suite: string): number {
    return Math.max(1, this.#plannedRowsOf(suite).length)
  }

  /** Prints what is not printed yet, and writes the files of a suite. */
  #report(result: Result): void {
    if (!result.isEmpty) {
      const path = join(this.#options.out, result.name)
      writeFileSync(`${path}.json`, JSON.stringify({ machine: this.#machine, ...result.toJSON() }))
      writeFileSync(`${path}.svg`, plotOf(result))
      if (result.suite.plan === undefined) this.#terminal.print(markdownOf(result))
    }
    for (const message of result.footnotes) this.#terminal.print(message)
  }

  #publish(result: Result): void {
    const warnings = publish(result, { machine: this.#machine, load: loadavg()[0]! })
    for (const warning of warnings) this.#terminal.print(warning)
  }

  #exit(status: keyof typeof exitCodes): void {
    this.#isExiting = true
    const page = join(this.#options.out, 'index.html')
    writeFileSync(page, pageOf(this.#results, this.#machine))
    this.#terminal.print(`\nTables and plots: ${page}`)

    const data = {
      machine: this.#machine,
      isComplete: status === 'complete',
      suites: this.#results,
    }
    const json = this.#options.json ? `${JSON.stringify(data)}\n` : ''
    // A pipe accepts a long string in parts, so the exit must wait.
    process.stdout.write(json, () => process.exit(exitCodes[status]))
  }
}
