/** What a suite is, and what it can report. */
import type { Product } from '../products/product.ts'

/** The sizes that the user gave. A curve varies one list, and takes the first value of the others. */
export interface Sizes {
  readonly nodes?: readonly number[]
  /** The number of keys that each node changes. */
  readonly keys?: number
  readonly lossPercent?: readonly number[]
  readonly partitionSeconds?: readonly number[]
  readonly seed: number
  readonly heartbeatMs: number
  /** The user chose no suite, so the run takes fewer samples and omits its slowest points. */
  readonly isQuick: boolean
  /** The run is for `--readme`, and omits the slowest points and the figures of other tables. */
  readonly isPublished?: boolean
}

/** The limit of a cluster, as in the manual. */
export const maxEntries = 100_000

/** A curve leaves out those of its default points that cannot hold the user's keys. */
export function canHoldKeys(nodes: number, { keys = 0 }: Sizes): boolean {
  return nodes * keys <= maxEntries
}

export type NetworkKind = 'simulated' | 'loopback' | 'namespaces'

export interface Suite {
  readonly title: string | ((sizes: Sizes) => string)
  readonly network: NetworkKind
  /** The commands that it needs, beside those for namespaces. */
  readonly needs?: readonly string[]
  /** The names of the products that it compares. */
  readonly products?: readonly string[]
  /** Columns of text, which a reader needs to compare the rows. */
  readonly notes?: Readonly<Record<string, (row: string) => string>>
  /** The suite waits no longer than this. A sample that reaches it is printed as "over 30 s". */
  readonly limitMs?: number
  /** Makes the rows the points of a curve. The name of each row then begins with its number. */
  readonly axis?: Axis
  /** Only a suite that takes its sizes from the user has a plan. Its rows are printed one by one. */
  plan?(sizes: Sizes): Plan
  run(bench: Bench): Promise<void>
}

export interface Plan {
  readonly rows: readonly string[]
  readonly nodesMax: number
}

export interface Axis {
  readonly label: string
  readonly scale: 'linear' | 'log'
}

/** One run of a suite. */
export interface Bench {
  /** The path of the built library. */
  readonly lampfield: string
  /** Whether this is the build of `--against`. Rows without Lampfield are not measured again. */
  readonly isBaseline: boolean
  /** Those of the suite's products that are chosen and installed, by name. */
  readonly products: ReadonlyMap<string, Product>
  readonly sizes: Sizes
  /** Reports that the work on a row of the table begins. */
  beginRow(row: string): Row
  /** Plots this timeline instead of the rows. */
  drawTimeline(timeline: Timeline): void
  /** Adds a sentence below the table, for a condition that is known only at run time. */
  remark(message: string): void
  leaveOut(what: string, reason: string): void
}

export interface Row {
  /** A measure is a column of the table. Its name ends with its unit in brackets. */
  add(measure: string, ...samples: readonly number[]): void
  /** Runs the work. A `MeasurementError` is reported below the table, and the suite goes on. */
  attempt(work: () => Promise<void>): Promise<void>
}

/** The keys that differ between nodes around a network partition. Times are in milliseconds. */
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

/** The measured product failed or timed out. Any other error is a bug of the bench. */
export class MeasurementError extends Error {}

/** For names of rows and titles: `counted(20000, 'key')` is "20,000 keys". */
export function formatCount(count: number, noun: string): string {
  return `${count.toLocaleString('en')} ${noun}${count === 1 ? '' : 's'}`
}

/** The plan of a curve with a point for each size of the cluster. */
export function planOfClusters(counts: readonly number[]): Plan {
  return { rows: counts.map((count) => formatCount(count, 'node')), nodesMax: Math.max(...counts) }
}

/** The plan and the run of such a curve. A size that fails is reported, and the next one follows. */
export function byClusterSize(
  nodeCountsOf: (sizes: Sizes) => readonly number[],
  measure: (bench: Bench, row: Row, count: number) => Promise<void>,
): Pick<Suite, 'plan' | 'run'> {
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
