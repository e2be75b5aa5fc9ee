/** Runs a case on two releases, and judges whether the first one is clearly worse. */
import { setImmediate } from 'node:timers/promises'
import type { createNode } from 'lampfield'
import { networks } from './networks.ts'
import { scenarios } from './scenarios.ts'
import { tradeOffs } from './trade-offs.ts'
import { absences, loads, Trial, type Result, type Setting } from './trial.ts'

export interface Case extends Setting {
  readonly scenario: keyof typeof scenarios
  /** Such as `job relay busy peer-off`. */
  readonly name: string
}

export interface Comparison {
  readonly ours: Result
  readonly theirs: Result
  /** The measures that are clearly worse, and are no accepted trade-off. */
  readonly worse: readonly Measure[]
}

type Measure = keyof Result

/** The worst result that passes, given that of the other release. */
const bounds: Record<Measure, (theirs: number) => number> = {
  lost: () => 0,
  flickers: (count) => count,
  stale: (count) => count,
  readyMs: (ms) => 1.3 * ms + 500,
  stopMs: (ms) => 1.3 * ms + 100,
  convergedMs: (ms) => 1.3 * ms + 500,
  bytes: (bytes) => 1.3 * bytes,
}

const keysOf = <Key extends string>(table: Record<Key, unknown>) => Object.keys(table) as Key[]
const measures = keysOf(bounds)

export const cases: readonly Case[] = keysOf(scenarios).flatMap((scenario) =>
  keysOf(networks).flatMap((network) =>
    loads.flatMap((load) =>
      absences.map((absence) => {
        const name = `${scenario} ${network} ${load} ${absence}`
        return { name, scenario, network, load, absence }
      }),
    ),
  ),
)

export async function run(each: Case, release: typeof createNode, seed = 1): Promise<Result> {
  // Virtual time never yields to the event loop, which holds on to earlier clusters until it turns.
  await setImmediate()

  const trial = new Trial(each, release, seed)
  await scenarios[each.scenario](trial)
  return trial.finish()
}

/**
 * The order of dials is a matter of luck. So a case that looks worse runs with more seeds, and is
 * judged by the means.
 */
export async function compare(
  each: Case,
  release: typeof createNode,
  other: typeof createNode,
): Promise<Comparison> {
  const ours = [await run(each, release)]
  const theirs = [await run(each, other)]
  const first = judge(each, meanOf(ours), meanOf(theirs))
  if (first.worse.length === 0 || first.worse.includes('lost')) return first

  for (const seed of [2, 3, 4]) {
    ours.push(await run(each, release, seed))
    theirs.push(await run(each, other, seed))
  }
  return judge(each, meanOf(ours), meanOf(theirs))
}

function judge({ name }: Case, ours: Result, theirs: Result): Comparison {
  const isAccepted = (measure: Measure): boolean =>
    tradeOffs.some(
      (row) => row.cases.test(name) && row.measure === measure && ours[measure] <= row.upTo,
    )
  // A release that loses writes also saves the time and the bytes to deliver them.
  const judged =
    theirs.lost > 0 ? measures.filter((each) => each !== 'bytes' && each !== 'stopMs') : measures
  const worse = judged.filter(
    (measure) => ours[measure] > bounds[measure](theirs[measure]) && !isAccepted(measure),
  )
  return { ours, theirs, worse }
}

function meanOf(results: readonly Result[]): Result {
  const mean = { ...results[0]! }
  for (const measure of measures) {
    mean[measure] = results.reduce((sum, result) => sum + result[measure], 0) / results.length
  }
  return mean
}

const seconds = (ms: number): string => (ms / 1000).toFixed(1)
const columns: Record<Measure, [heading: string, format: (value: number) => string]> = {
  lost: ['lost', String],
  flickers: ['flickers', String],
  stale: ['ready, stale', String],
  readyMs: ['ready (s)', seconds],
  stopMs: ['stop (s)', seconds],
  convergedMs: ['converged (s)', seconds],
  bytes: ['sent (kB)', (bytes) => (bytes / 1000).toFixed(0)],
}

const lineOf = (name: string, cells: readonly string[]): string =>
  name.padEnd(42) + cells.map((cell) => cell.padStart(15)).join('')

export const heading = lineOf(
  '',
  measures.map((measure) => columns[measure][0]),
)

/** Each cell has both results. An exclamation mark stands before one that is clearly worse. */
export function rowOf({ name }: Case, { ours, theirs, worse }: Comparison): string {
  const cells = measures.map((measure) => {
    const [, format] = columns[measure]
    return `${worse.includes(measure) ? '!' : ''}${format(ours[measure])} / ${format(theirs[measure])}`
  })
  return lineOf(name, cells)
}
