import type { Product } from '../products/product.ts'

/**
 * The sizes that the user gave. A curve has a point for each value of its own list, and takes the
 * first value of the others.
 */
export interface Question {
  readonly nodes?: readonly number[]
  /** That each node changes. */
  readonly keys?: number
  readonly lossPercent?: readonly number[]
  readonly partitionSeconds?: readonly number[]
  readonly seed: number
  readonly heartbeatMs: number
  /** The user chose no suite, so the run leaves out points that take minutes. */
  readonly isQuick: boolean
}

/** What a suite needs, and where its samples go. */
export interface Bench {
  /** The built entry file of Lampfield. */
  readonly lampfield: string
  /** With which it is compared. */
  readonly products: readonly (readonly [name: string, product: Product])[]
  readonly question: Question
  /** Measures have their unit in brackets. */
  add(measure: string, row: string, ...samples: readonly number[]): void
  /**
   * Says what begins now. A suite that lists its `rows` calls it once before each, with its name.
   */
  progress(text: string): void
  /** Replaces the usual plot of the samples with this SVG. */
  draw(svg: string): void
  /** A product or a row that cannot be measured. */
  leaveOut(what: string, reason: string): void
}

export interface Suite {
  readonly title: string | ((question: Question) => string)
  /** Default: real nodes in network namespaces. The other two need only Node.js. */
  readonly network?: 'simulated' | 'loopback'
  /** Commands that it needs beside those for namespaces. */
  readonly needs?: readonly string[]
  /** If they are known in advance, each is a step of the run, and is printed when it is ready. */
  rows?(question: Question): readonly string[]
  /** Columns of text: what a reader must know to compare the rows. */
  readonly about?: Readonly<Record<string, (row: string) => string>>
  /** Its rows are points on a curve. */
  readonly isCurve?: boolean
  run(bench: Bench): Promise<void>
}
