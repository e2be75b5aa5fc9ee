/** Runs an everyday scenario on two releases, and decides whether the first is clearly worse. */
import { setImmediate } from 'node:timers/promises'
import type { createNode } from 'lampfield'
import { networks } from './networks.ts'
import { scenarios } from './scenarios.ts'
import { tradeOffs } from './trade-offs.ts'
import {
  absences,
  loads,
  ScenarioRun,
  type Measurements,
  type ScenarioConditions,
} from './scenario-run.ts'

export interface ComparisonCase extends ScenarioConditions {
  readonly scenario: keyof typeof scenarios
  /** The scenario, network, load and absence of the case, such as `job relay busy peer-off`. */
  readonly name: string
}

export interface Comparison {
  readonly ours: Measurements
  readonly theirs: Measurements
  /**
   * The measurements in which `ours` is clearly worse than `theirs`, excluding accepted trade-offs.
   */
  readonly worse: readonly Measure[]
}

type Measure = keyof Measurements

/** For each measurement, computes the worst passing result from the result of the other release. */
const worstAcceptable: Record<Measure, (theirs: number) => number> = {
  lost: () => 0,
  flickers: (count) => count,
  stale: (count) => count,
  listedTwice: () => 0,
  twoLeadersMs: () => 0,
  readyMs: (ms) => 1.3 * ms + 500,
  stopMs: (ms) => 1.3 * ms + 100,
  convergedMs: (ms) => 1.3 * ms + 500,
  bytes: (bytes) => 1.3 * bytes,
}

/** The measurements that no further seed can make up for. */
const mustBeZero: readonly Measure[] = ['lost', 'listedTwice', 'twoLeadersMs']

/** The numbers of seeds after which a case is judged. It passes as soon as it is not worse. */
const sampleSizes = [1, 4, 16]

const keysOf = <Key extends string>(table: Record<Key, unknown>) => Object.keys(table) as Key[]
const measures = keysOf(worstAcceptable)

/** The large LAN is slow to simulate, and a LAN has no router that could forget its connections. */
function networksFor(scenario: ComparisonCase['scenario']): ComparisonCase['network'][] {
  if (scenario === 'leader-cut-off') return ['lan', 'large-lan']

  const others = keysOf(networks).filter((network) => network !== 'large-lan')
  return others.filter((network) => network !== 'lan' || scenario !== 'router-forgets')
}

export const cases: readonly ComparisonCase[] = keysOf(scenarios).flatMap((scenario) =>
  networksFor(scenario).flatMap((network) =>
    loads.flatMap((load) =>
      absences.map((absence) => {
        const name = `${scenario} ${network} ${load} ${absence}`
        return { name, scenario, network, load, absence }
      }),
    ),
  ),
)

export async function runCase(
  testCase: ComparisonCase,
  release: typeof createNode,
  seed = 1,
): Promise<Measurements> {
  // Yield to the event loop, which virtual time never does, so that earlier clusters can be garbage
  // collected.
  await setImmediate()

  const scenarioRun = new ScenarioRun(testCase, release, seed)
  await scenarios[testCase.scenario](scenarioRun)
  return scenarioRun.finish()
}

/**
 * Runs a case on both releases and compares the results. Timings depend on the random order of
 * dials, so a case that looks worse is repeated with more seeds and judged by the means.
 */
export async function compareReleases(
  testCase: ComparisonCase,
  release: typeof createNode,
  otherRelease: typeof createNode,
): Promise<Comparison> {
  const ours: Measurements[] = []
  const theirs: Measurements[] = []
  for (let seed = 1; ; seed += 1) {
    ours.push(await runCase(testCase, release, seed))
    theirs.push(await runCase(testCase, otherRelease, seed))
    if (!sampleSizes.includes(seed)) continue

    const comparison = judgeMeasurements(testCase, meanOf(ours), meanOf(theirs))
    const isWrong = comparison.worse.some((measure) => mustBeZero.includes(measure))
    const isFinal = isWrong || seed === sampleSizes.at(-1)
    if (comparison.worse.length === 0 || isFinal) return comparison
  }
}

function judgeMeasurements(
  { name }: ComparisonCase,
  ours: Measurements,
  theirs: Measurements,
): Comparison {
  const isAccepted = (measure: Measure): boolean =>
    tradeOffs.some(
      (tradeOff) =>
        tradeOff.cases.test(name) &&
        tradeOff.measure === measure &&
        ours[measure] <= tradeOff.maxValue,
    )
  // If the other release lost writes, ignore traffic and stop time, which it saved by not
  // delivering them.
  const judgedMeasures =
    theirs.lost > 0
      ? measures.filter((measure) => measure !== 'bytes' && measure !== 'stopMs')
      : measures
  const worse = judgedMeasures.filter(
    (measure) => ours[measure] > worstAcceptable[measure](theirs[measure]) && !isAccepted(measure),
  )
  return { ours, theirs, worse }
}

function meanOf(results: readonly Measurements[]): Measurements {
  const mean = { ...results[0]! }
  for (const measure of measures) {
    mean[measure] = results.reduce((sum, result) => sum + result[measure], 0) / results.length
  }
  return mean
}

const formatSeconds = (ms: number): string => (ms / 1000).toFixed(1)
const columns: Record<Measure, [heading: string, format: (value: number) => string]> = {
  lost: ['lost', String],
  flickers: ['flickers', String],
  stale: ['ready, stale', String],
  listedTwice: ['listed twice', String],
  twoLeadersMs: ['2 leaders (s)', formatSeconds],
  readyMs: ['ready (s)', formatSeconds],
  stopMs: ['stop (s)', formatSeconds],
  convergedMs: ['converged (s)', formatSeconds],
  bytes: ['sent (kB)', (bytes) => (bytes / 1000).toFixed(0)],
}

const formatLine = (name: string, cells: readonly string[]): string =>
  name.padEnd(42) + cells.map((cell) => cell.padStart(15)).join('')

export const tableHeading = formatLine(
  '',
  measures.map((measure) => columns[measure][0]),
)

/** Formats a table row with "ours / theirs" in each cell. A `!` marks a clearly worse result. */
export function formatRow({ name }: ComparisonCase, { ours, theirs, worse }: Comparison): string {
  const cells = measures.map((measure) => {
    const [, format] = columns[measure]
    return `${worse.includes(measure) ? '!' : ''}${format(ours[measure])} / ${format(theirs[measure])}`
  })
  return formatLine(name, cells)
}
