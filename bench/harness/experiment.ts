/**
 * The interface between an experiment and the runner: what an experiment declares, and how it
 * reports results. An experiment produces one table. `suites.ts` assigns it to a suite.
 */
import type { Product } from '../products/product.ts'

/**
 * The workload parameters from the command line. Some are lists, such as `--nodes 3,10`. An experiment
 * measures every value of one list, and uses only the first value of the others.
 */
export interface Sizes {
  readonly nodes?: readonly number[]
  /** The number of keys that each node changes. */
  readonly keys?: number
  readonly lossPercent?: readonly number[]
  readonly partitionSeconds?: readonly number[]
  /** The round trip between any two simulated nodes. By default they share a LAN. */
  readonly latencyMs?: number
  readonly seed: number
  /** How often each kind of fault is repeated. */
  readonly faults?: number
  /**
   * True if the user did not select suites with `--only`, `--all` or `--readme`. Experiments then take fewer
   * samples and skip their slowest data points.
   */
  readonly isQuick: boolean
  /**
   * True for a `--readme` run, which publishes its results in measurements.md. Experiments then skip
   * their slowest data points, and any figures that another table there already has.
   */
  readonly isPublished?: boolean
}

/** The command-line options that set `Sizes`. */
export const sizeFlags = [
  'nodes',
  'keys',
  'loss',
  'latency',
  'partition',
  'seed',
  'faults',
] as const
export type SizeFlag = (typeof sizeFlags)[number]

/** The fewest samples behind a figure that the README or the findings quote. */
export const minQuotedSamples = 5

/** The largest number of entries that a cluster supports, according to the manual. */
export const maxEntries = 100_000

/**
 * Returns whether a cluster of this size stays within `maxEntries` with the requested keys per
 * node. Experiments skip the default sizes that don't.
 */
export function canHoldKeys(nodes: number, { keys = 0 }: Sizes): boolean {
  return nodes * keys <= maxEntries
}

export type NetworkKind = 'simulated' | 'emulated' | 'loopback' | 'namespaces'

/** Emulated hosts need namespaces for the real nodes that check their slowdown. */
export const usesNamespaces = ({ network }: Experiment): boolean =>
  network === 'namespaces' || network === 'emulated'

export interface Experiment {
  readonly title: string | ((sizes: Sizes) => string)
  readonly network: NetworkKind
  /** External commands that the experiment needs, in addition to those for creating namespaces. */
  readonly needs?: readonly string[]
  /** Names of the products that the experiment compares. */
  readonly products?: readonly string[]
  /** The products that the published table compares, if those are fewer. */
  readonly publishedProducts?: readonly string[]
  /** Whether the published table has a plot. Set it only if the plot shows more than the table. */
  readonly hasPublishedPlot?: boolean
  /**
   * Extra text columns that help a reader compare the rows. Maps each column title to a function
   * that returns the cell for a row.
   */
  readonly notes?: Readonly<Record<string, (row: string) => string>>
  /**
   * The longest time that the experiment waits for a sample. A sample that reaches the limit is printed
   * as, for example, "over 30 s".
   */
  readonly limitMs?: number
  /** Whether a run with `--against` also prints the ratio of each median to the baseline's. */
  readonly printsRatios?: boolean
  /** The curves on which the rows are plotted. Other rows are plotted one below the other. */
  readonly curves?: readonly Curve[]
  /** The size options that the experiment uses. An option that no chosen suite uses is refused. */
  readonly flags?: readonly SizeFlag[]
  /**
   * Returns the rows that the experiment will produce, so that each counts as a step of the progress.
   * Only experiments whose rows can be set on the command line implement this.
   */
  plan?(sizes: Sizes): Plan
  run(bench: Bench): Promise<void>
}

export interface Plan {
  readonly rows: readonly string[]
  readonly nodesMax: number
}

/** The x axis of a curve. The name of each of its rows starts with the x value, as in "8 nodes". */
export interface Curve {
  /** Matches the names of the rows on this curve. By default it has all rows. */
  readonly rows?: RegExp
  readonly label: string
  readonly scale: 'linear' | 'log'
}

/**
 * The context for one run of an experiment: its inputs, and the methods with which it reports results.
 */
export interface Bench {
  /** Path of the main module of the Lampfield library to benchmark. */
  readonly lampfield: string
  /** The same for this checkout. It differs from `lampfield` if `isBaseline` is true. */
  readonly ownLampfield: string
  /**
   * Whether this run measures the baseline build given by `--against`. Experiments then skip the rows
   * that don't involve Lampfield, which would be the same for both builds.
   */
  readonly isBaseline: boolean
  /**
   * The products to compare, by name: those that the experiment supports, the user has selected, and are
   * installed.
   */
  readonly products: ReadonlyMap<string, Product>
  readonly sizes: Sizes
  /**
   * Starts a new row of the result table, and returns the object to which its samples are added.
   */
  beginRow(row: string): Row
  /** Makes the experiment's plot show this timeline instead of the table rows. */
  drawTimeline(timeline: Timeline): void
  /** Adds a note below the result table, for details that are known only at run time. */
  remark(message: string): void
  leaveOut(what: string, reason: string): void
}

export interface Row {
  /**
   * Adds samples to a column of this row. `measure` is the column title, and ends with the unit in
   * parentheses.
   */
  add(measure: string, ...samples: readonly number[]): void
  /**
   * Runs a measurement. If it throws a `MeasurementError`, the failure is noted below the table and
   * the experiment continues.
   */
  attempt(work: () => Promise<void>): Promise<void>
}

/**
 * The number of keys that differ between nodes before, during and after a network partition. Times
 * are in milliseconds.
 */
export interface Timeline {
  readonly title: string
  readonly moments: readonly TimelinePoint[]
  readonly partitionedAt: number
  readonly healedAt: number
  readonly convergedAt: number
}

export interface TimelinePoint {
  readonly at: number
  readonly keys: number
}

/**
 * Thrown when the product being measured fails or times out. Any other error is a bug in the
 * benchmark itself.
 */
export class MeasurementError extends Error {}

/** Formats a count for row names and titles: `formatCount(20000, 'key')` returns "20,000 keys". */
export function formatCount(count: number, noun: string): string {
  return `${count.toLocaleString('en')} ${noun}${count === 1 ? '' : 's'}`
}

/** Returns a plan with one row for each cluster size. */
export function planOfClusters(counts: readonly number[]): Plan {
  return { rows: counts.map((count) => formatCount(count, 'node')), nodesMax: Math.max(...counts) }
}

/**
 * Builds the `plan` and `run` methods of an experiment that measures one row for each cluster size. If
 * one size fails, the failure is reported and the experiment continues with the next.
 */
export function byClusterSize(
  nodeCountsOf: (sizes: Sizes) => readonly number[],
  measure: (bench: Bench, row: Row, count: number) => Promise<void>,
): Pick<Experiment, 'plan' | 'run'> {
  return {
    plan: (sizes) => planOfClusters(nodeCountsOf(sizes)),

    async run(bench) {
      for (const count of nodeCountsOf(bench.sizes)) {
        const row = bench.beginRow(formatCount(count, 'node'))
        await row.attempt(() => measure(bench, row, count))
      }
    },
  }
}
