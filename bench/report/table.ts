import { labelOf, type Result, type ResultRow } from './result.ts'
import { format, summarise, type Summary } from './statistics.ts'

export function headOf({ measures, suite }: Result): string[] {
  return ['', ...measures, ...Object.keys(suite.notes ?? {})]
}

export function cellsOf({ measures, suite }: Result, row: ResultRow): string[] {
  const figures = measures.map((measure) => cellOf(row.samples.get(measure)))
  const notes = Object.values(suite.notes ?? {}).map((noteOf) => noteOf(row.name))
  return [labelOf(row), ...figures, ...notes]
}

/** The columns are aligned, so that the table is also readable in a terminal. */
export function markdownOf(result: Result): string {
  const head = headOf(result)
  const body = result.rows.map((row) => cellsOf(result, row))
  const widths = head.map((title, column) =>
    Math.max(3, title.length, ...body.map((cells) => cells[column]!.length)),
  )

  const rule = widths.map((width) => '-'.repeat(width))
  return [head, rule, ...body].map((cells) => `| ${pad(cells, widths).join(' | ')} |`).join('\n')
}

export function pad(cells: readonly string[], widths: readonly number[]): string[] {
  return cells.map((cell, column) => cell.padEnd(widths[column]!))
}

/** Reads a cell back from the table in a piece of Markdown. */
export function readSummary(markdown: string, row: string, measure: string): Summary | undefined {
  const lines = markdown.match(/^\|.+/gm) ?? []
  const [head = [], ...body] = lines.map((line) => line.split(/ *\| */).slice(1))
  const cell = body.find(([name]) => name === row)?.[head.indexOf(measure)]
  const [median, low, high] =
    cell
      ?.replaceAll(',', '')
      .match(/-?[\d.]+/g)
      ?.map(Number) ?? []
  if (median === undefined) return undefined
  return { median, low: low ?? median, high: high ?? median }
}

function cellOf(samples: readonly number[] = []): string {
  if (samples.length === 0) return '-'

  const { low, median, high } = summarise(samples)
  if (format(low) === format(high)) return format(median)
  return `${format(median)} (${format(low)} to ${format(high)})`
}
