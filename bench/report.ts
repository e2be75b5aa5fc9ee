import { readFileSync, writeFileSync } from 'node:fs'

/** The samples of a suite. */
export interface Result {
  readonly name: string
  readonly title: string
  /** Columns of text: what a reader must know to compare the rows. */
  readonly about: Readonly<Record<string, (row: string) => string>>
  /** By measure, which is a column, and by row. */
  readonly figures: Map<string, Map<string, number[]>>
}

const rowsOf = ({ figures }: Result): string[] => [...new Set([...figures.values()].flatMap((rows) => [...rows.keys()]))]

const quantile = (samples: readonly number[], part: number): number =>
  [...samples].sort((a, b) => a - b)[Math.floor(samples.length * part)]!

const format = (value: number): string => (value >= 1000 ? Math.round(value).toLocaleString('en') : String(Number(value.toPrecision(2))))

/** The median; of many samples also the 95th percentile. */
function summary(samples: readonly number[] = []): string {
  if (samples.length === 0) return '-'
  const median = format(quantile(samples, 0.5))
  return samples.length < 20 ? median : `${median} (p95 ${format(quantile(samples, 0.95))})`
}

/** A table in Markdown, which is also readable in a terminal. */
export function tableOf(result: Result): string {
  const { about, figures } = result
  return markdown([
    ['', ...figures.keys(), ...Object.keys(about)],
    ...rowsOf(result).map((row) => [
      row,
      ...[...figures.values()].map((rows) => summary(rows.get(row))),
      ...Object.values(about).map((column) => column(row)),
    ]),
  ])
}

function markdown([head = [], ...body]: readonly (readonly string[])[]): string {
  const widths = head.map((_, column) => Math.max(3, ...[head, ...body].map((row) => row[column]!.length)))
  const line = (cells: readonly string[]): string => `| ${cells.map((cell, column) => cell.padEnd(widths[column]!)).join(' | ')} |`
  return [line(head), line(widths.map((width) => '-'.repeat(width))), ...body.map(line)].join('\n')
}

/** One panel for each measure, on a logarithmic scale. Each sample is a dot, and the median a line with its value. Readable on light and dark pages. */
export function plotOf(result: Result): string {
  const rows = rowsOf(result)
  const [left, panel, gap, top, height] = [190, 200, 25, 40, 24]
  const text = (x: number, y: number, content: string, anchor = 'start'): string =>
    `<text x="${x.toFixed(1)}" y="${y}" text-anchor="${anchor}">${content}</text>`
  const parts = rows.map((row, index) => text(left - 12, top + index * height + 17, row, 'end'))
  for (const [column, [measure, samples]] of [...result.figures].entries()) {
    const all = [...samples.values()].flat().map((value) => Math.log10(Math.max(value, 0.01)))
    const [low, high] = [Math.min(...all) - 0.1, Math.max(...all) + 0.5]
    const start = left + column * (panel + gap)
    const x = (value: number): number => start + ((Math.log10(Math.max(value, 0.01)) - low) / (high - low)) * panel
    parts.push(text(start, 22, measure), `<path d="M${start} ${top}v${rows.length * height}" stroke="#888"/>`)
    for (const [index, row] of rows.entries()) {
      const values = samples.get(row)
      if (values === undefined) continue
      const y = top + index * height + 12
      const median = x(quantile(values, 0.5))
      const dots = values.map((value) => `M${x(value).toFixed(1)} ${y}h0`).join('')
      parts.push(`<path d="${dots}" stroke="#3b82f6" stroke-width="5" stroke-linecap="round" opacity=".3"/>`)
      parts.push(`<path d="M${median.toFixed(1)} ${y - 8}v16" stroke="#d97706" stroke-width="2"/>`)
      parts.push(text(Math.max(...values.map(x)) + 6, y + 5, format(quantile(values, 0.5))))
    }
  }
  const size = `${left + result.figures.size * (panel + gap)} ${top + rows.length * height + 10}`
  return `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${size}" font-family="sans-serif" font-size="13" fill="#808080">\n${parts.join('\n')}\n</svg>\n`
}

/** Writes all figures into bench/README.md, and the headline into README.md. */
export function writeReadme(results: readonly Result[], machine: string): void {
  const comparison = results.find(({ name }) => name === 'versus')!
  writeFileSync('bench/versus.svg', plotOf(comparison))
  const own = results.filter((result) => result !== comparison).flatMap(({ figures }) => [...figures])
  const cells = own.map(([measure, rows]) => [
    measure,
    [...rows].map(([row, samples]) => `${row}: ${format(quantile(samples, 0.5))}`).join('; '),
  ])
  writeBetweenMarks('bench/README.md', [
    tableOf(comparison),
    '![The same figures with all samples](versus.svg)',
    markdown([['Lampfield', 'medians'], ...cells]),
    `Processes on one machine: ${machine}.`,
  ])
  writeBetweenMarks('README.md', [headlineOf(comparison)])
}

function headlineOf({ figures }: Result): string {
  const median = (measure: string): string => format(quantile(figures.get(measure)!.get('Lampfield')!, 0.5))
  return (
    `With three nodes on one machine, a change reaches all in ${median('single change (ms)')} ms, ` +
    `a burst runs at ${median('changes per second, 20,000 at once')} changes a second,\n` +
    `and a silent server is dropped after ${median('silent host noticed (ms)')} ms.`
  )
}

function writeBetweenMarks(file: string, paragraphs: readonly string[]): void {
  const marks = /(<!-- bench -->\n)[^]*(<!-- \/bench -->)/
  writeFileSync(
    file,
    readFileSync(file, 'utf8').replace(marks, (_, begin: string, end: string) => `${begin}\n${paragraphs.join('\n\n')}\n\n${end}`),
  )
}
