/**
 * Collects the samples and footnotes of an experiment, from which its table, plot and JSON are produced.
 */
import type { NetworkKind, Sizes, Timeline } from '../harness/experiment.ts'
import type { RegisteredExperiment } from '../suites.ts'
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

export function measuresOf(rows: readonly ResultRow[]): string[] {
  return [...new Set(rows.flatMap(({ samples }) => [...samples.keys()]))]
}

/** The results of one experiment, accumulated over all repetitions and builds. */
export class ExperimentResult {
  readonly name: string
  readonly title: string
  /**
   * The measurements that were skipped or failed (an experiment, row or product), each mapped to the
   * reason.
   */
  readonly leftOut = new Map<string, string>()
  readonly remarks = new Set<string>()
  timeline: Timeline | undefined

  readonly #rows = new Map<string, ResultRow>()

  constructor(
    readonly experiment: Omit<RegisteredExperiment, 'run'>,
    sizes: Sizes,
  ) {
    const { name, title, network } = experiment
    this.name = name
    this.title = `${networkTitles[network]}. ${typeof title === 'string' ? title : title(sizes)}`
  }

  get rows(): ResultRow[] {
    return [...this.#rows.values()]
  }

  get measures(): string[] {
    return measuresOf(this.rows)
  }

  get isEmpty(): boolean {
    return this.#rows.size === 0
  }

  /** Whether any figure rests on one sample. */
  get hasOneSample(): boolean {
    return this.rows.some(({ samples }) => [...samples.values()].some(({ length }) => length === 1))
  }

  /**
   * The notes to print below the table: ratios, the experiment's remarks, and an explanation for each
   * skipped measurement.
   */
  get footnotes(): string[] {
    const omissions = [...this.leftOut].map(
      ([what, reason]) => `Left out: ${what}, because ${reason}.`,
    )
    const ratios = this.experiment.printsRatios === true ? this.#formatRatios() : []
    return [...ratios, ...this.remarks, ...omissions]
  }

  #formatRatios(): string[] {
    const lines: string[] = []
    for (const { name, baseline, samples } of this.rows) {
      if (baseline === undefined) continue

      for (const [measure, baselineSamples] of samples) {
        const ownSamples = this.find({ name })?.samples.get(measure) ?? []
        if (ownSamples.length === 0 || baselineSamples.length === 0) continue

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
      suite: this.experiment.suite,
      title: this.title,
      network: this.experiment.network,
      figures: Object.fromEntries(this.measures.map((measure) => [measure, columnOf(measure)])),
      limitMs: this.experiment.limitMs,
      remarks: [...this.remarks],
      leftOut: Object.fromEntries(this.leftOut),
    }
  }
}
