/**
 * Collects the samples and footnotes of a suite, from which its table, plot and JSON are produced.
 */
import type { NetworkKind, Sizes, Suite, Timeline } from '../harness/suite.ts'
import { summarise } from './statistics.ts'

const networkTitles: Readonly<Record<NetworkKind, string>> = {
  simulated: 'Simulated clock and network',
  emulated: 'Emulated hosts in one process',
  loopback: 'Real nodes on loopback',
  namespaces: 'Real, in network namespaces',
}

export interface RowId {
  readonly name: string
  /**
   * The revision or directory given to `--against`, if this row was measured on that baseline
   * build.
   */
  readonly baseline?: string | undefined
}

export interface ResultRow extends RowId {
  /** The row's samples, keyed by column title. */
  readonly samples: Map<string, number[]>
}

export function labelOf({ name, baseline }: RowId): string {
  return baseline === undefined ? name : `${name} (${baseline})`
}

/** The results of one suite, accumulated over all repetitions and builds. */
export class SuiteResult {
  readonly title: string
  /**
   * The measurements that were skipped or failed (a suite, row or product), each mapped to the
   * reason.
   */
  readonly leftOut = new Map<string, string>()
  readonly remarks = new Set<string>()
  timeline: Timeline | undefined
  calibration: number | undefined

  readonly #rows = new Map<string, ResultRow>()

  constructor(
    readonly name: string,
    readonly suite: Omit<Suite, 'run'>,
    sizes: Sizes,
  ) {
    const title = typeof suite.title === 'string' ? suite.title : suite.title(sizes)
    this.title = `${networkTitles[suite.network]}. ${title}`
  }

  get rows(): ResultRow[] {
    return [...this.#rows.values()]
  }

  get measures(): string[] {
    return [...new Set(this.rows.flatMap(({ samples }) => [...samples.keys()]))]
  }

  get isEmpty(): boolean {
    return this.#rows.size === 0
  }

  /** Whether any figure rests on one sample. */
  get hasOneSample(): boolean {
    return this.rows.some(({ samples }) => [...samples.values()].some(({ length }) => length === 1))
  }

  /**
   * The notes to print below the table: ratios, the suite's remarks, and an explanation for each
   * skipped measurement.
   */
  get footnotes(): string[] {
    const omissions = [...this.leftOut].map(
      ([what, reason]) => `Left out: ${what}, because ${reason}.`,
    )
    const ratios = this.suite.printsRatios === true ? this.#formatRatios() : []
    return [...ratios, ...this.remarks, ...omissions]
  }

  #formatRatios(): string[] {
    const lines: string[] = []
    for (const { name, baseline, samples } of this.rows) {
      if (baseline === undefined) continue

      for (const [measure, baselineSamples] of samples) {
        const ownSamples = this.find({ name })?.samples.get(measure)
        if (ownSamples === undefined) continue

        const ratio = summarise(ownSamples).median / summarise(baselineSamples).median
        lines.push(`Ratio to ${baseline} for ${name}, ${measure}: ${ratio.toFixed(2)}`)
      }
    }
    return lines
  }

  find(id: RowId): ResultRow | undefined {
    return this.#rows.get(labelOf(id))
  }

  add(id: RowId, measure: string, samples: readonly number[]): void {
    const row = this.find(id) ?? { ...id, samples: new Map<string, number[]>() }
    const earlier = row.samples.get(measure) ?? []
    row.samples.set(measure, [...earlier, ...samples])
    this.#rows.set(labelOf(id), row)
  }

  toJSON(): object {
    const columnOf = (measure: string): object =>
      Object.fromEntries(this.rows.map((row) => [labelOf(row), row.samples.get(measure)]))

    return {
      name: this.name,
      title: this.title,
      network: this.suite.network,
      figures: Object.fromEntries(this.measures.map((measure) => [measure, columnOf(measure)])),
      limitMs: this.suite.limitMs,
      remarks: [...this.remarks],
      leftOut: Object.fromEntries(this.leftOut),
    }
  }
}
