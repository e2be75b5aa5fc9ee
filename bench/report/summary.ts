/** Sums up a run in a few lines, from the table of the suite `cluster-size`. */
import { describeTime } from './quotations.ts'
import type { ResultRow, ExperimentResult } from './result.ts'
import { summarise } from './statistics.ts'

const columns = ['single change (ms)', 'after a partition (ms)', 'after a crash (ms)']

/** Describes the smallest and the largest cluster that were measured completely, if there is one. */
export function formatSummary(results: readonly ExperimentResult[]): string[] {
  const rows = (results.find(({ name }) => name === 'cluster-size')?.rows ?? [])
    .filter(({ baseline }) => baseline === undefined)
    .filter(({ samples }) => columns.every((column) => samples.has(column)))
    .toSorted((a, b) => Number.parseInt(a.name) - Number.parseInt(b.name))
  if (rows.length === 0) return []

  const lines = [...new Set([rows[0]!, rows.at(-1)!])].map((row) => {
    const [change, partition, crash] = columns.map((column) => medianOf(row, column))
    return `${row.name} agree ${change} after a change, ${partition} after a partition ends, and ${crash} after a crash.`
  })
  return ['How fast do real nodes agree on this machine? These are the medians:', ...lines]
}

function medianOf(row: ResultRow, column: string): string {
  const samples = row.samples.get(column)!
  return describeTime({ ...summarise(samples), isOneSample: samples.length === 1 })
}
