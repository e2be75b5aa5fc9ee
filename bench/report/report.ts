/** The figures of a run as tables, as plots and as a page. */
import type { Question, Suite } from '../harness/suite.ts'

/** The samples of a suite. */
export interface Result {
  readonly name: string
  /** It begins with whether the nodes are real or simulated. */
  readonly title: string
  readonly network: keyof typeof networks
  readonly about: NonNullable<Suite['about']>
  readonly isCurve: boolean
  /** By measure, which is a column, and by row. */
  readonly figures: Map<string, Map<string, number[]>>
  /** What could not be measured, with the reason. */
  readonly leftOut: Map<string, string>
  /** The SVG that the suite drew itself. */
  plot?: string
}

const networks = {
  simulated: 'Simulated clock and network',
  loopback: 'Real nodes on loopback',
  namespaces: 'Real, in network namespaces',
}

/** It has no samples yet. */
export function resultOf(name: string, suite: Suite, question: Question): Result {
  const { network = 'namespaces', about = {}, isCurve = false } = suite
  const title = `${networks[network]}. ${typeof suite.title === 'string' ? suite.title : suite.title(question)}`
  return { name, title, network, about, isCurve, figures: new Map(), leftOut: new Map() }
}

/** For JSON. */
export const dataOf = ({ name, title, network, figures, leftOut }: Result): object => ({
  name,
  title,
  network,
  figures: Object.fromEntries(
    [...figures].map(([measure, rows]) => [measure, Object.fromEntries(rows)]),
  ),
  leftOut: Object.fromEntries(leftOut),
})

const rowsOf = ({ figures }: Result): string[] => [
  ...new Set([...figures.values()].flatMap((rows) => [...rows.keys()])),
]

export const quantile = (samples: readonly number[], part: number): number =>
  [...samples].sort((a, b) => a - b)[Math.floor(samples.length * part)]!

/** A further digit would differ from run to run. */
export const format = (value: number): string =>
  value.toLocaleString('en', { maximumSignificantDigits: 2 })

/**
 * The median and the spread: of many samples from the 5th to the 95th percentile, of few from the
 * least to the most.
 */
function summary(samples: readonly number[] = []): string {
  if (samples.length === 0) return '-'
  const [low, median, high] = [0.05, 0.5, 0.95].map((part) => format(quantile(samples, part)))
  return low === high ? median! : `${median} (${low} to ${high})`
}

/** The head of a table, and its rows. */
function cellsOf(result: Result): string[][] {
  const { about, figures } = result
  return [
    ['', ...figures.keys(), ...Object.keys(about)],
    ...rowsOf(result).map((row) => [
      row,
      ...[...figures.values()].map((rows) => summary(rows.get(row))),
      ...Object.values(about).map((column) => column(row)),
    ]),
  ]
}

/** A table in Markdown, which is also readable in a terminal. */
export function tableOf(result: Result): string {
  const [head = [], ...body] = cellsOf(result)
  const widths = head.map((_, column) =>
    Math.max(3, ...[head, ...body].map((row) => row[column]!.length)),
  )
  const line = (cells: readonly string[]): string =>
    `| ${cells.map((cell, column) => cell.padEnd(widths[column]!)).join(' | ')} |`
  return [line(head), line(widths.map((width) => '-'.repeat(width))), ...body.map(line)].join('\n')
}

/** Prints a table row by row, while its later figures are unknown. */
export class RowPrinter {
  #head = ''

  constructor(
    readonly result: Result,
    readonly rows: readonly string[],
    readonly stepCount: number,
  ) {}

  /** The row if it has samples, after the head of the table if that is new. */
  linesOf(step: number, row: string): string[] {
    const [head = [], ...body] = cellsOf(this.result)
    const cells = body.find(([name]) => name === row)
    if (cells === undefined) return []
    const stepOf = (number: number): string => `step ${number} of ${this.stepCount}`
    const widths = [
      stepOf(this.stepCount).length,
      Math.max(...this.rows.map(({ length }) => length)),
    ]
    widths.push(...head.slice(1).map(({ length }) => Math.max(length, 22)))
    const line = (texts: readonly string[]): string =>
      texts
        .map((each, column) => each.padEnd(widths[column]!))
        .join('  ')
        .trimEnd()
    const isNew = this.#head !== (this.#head = line(['', ...head]))
    return [...(isNew ? [this.#head] : []), line([stepOf(step), ...cells])]
  }
}

/** For HTML and SVG. A row can have the name of a directory. */
const escaped = (content: string): string =>
  content.replaceAll(/[&<>"]/g, (character) => `&#${character.charCodeAt(0)};`)

/** One file, which needs no other and runs no script. */
export function pageOf(results: readonly Result[], machine: string): string {
  const tag = (name: string, content: string): string => `<${name}>${escaped(content)}</${name}>`
  const sections = results.flatMap((result) => {
    const rows = cellsOf(result).map(
      (cells, index) =>
        `<tr>${cells.map((cell) => tag(index === 0 ? 'th' : 'td', cell)).join('')}</tr>`,
    )
    const figures = result.figures.size > 0 ? ['<table>', ...rows, '</table>', plotOf(result)] : []
    return [
      tag('h2', result.name),
      tag('p', `${result.title}.`),
      ...figures,
      ...leftOutOf(result).map((sentence) => tag('p', sentence)),
    ]
  })
  return `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<title>Lampfield bench</title>
<style>
:root { color-scheme: light dark; font-family: sans-serif; line-height: 1.4 }
body { max-width: 60rem; margin: 2rem auto; padding: 0 1rem }
table { border-collapse: collapse; margin-bottom: 1rem }
th, td { padding: 0.2rem 1.5rem 0.2rem 0; border-bottom: 1px solid #8884; text-align: left }
svg { max-width: 100%; height: auto }
</style>
<h1>Lampfield bench</h1>
${tag('p', `${machine}. A cell has the median, and the spread in brackets. A plot has a dot for each sample.`)}
${sections.join('\n')}
</html>
`
}

export const text = (x: number, y: number, content: string, anchor = 'start'): string =>
  `<text x="${x.toFixed(1)}" y="${y.toFixed(1)}" text-anchor="${anchor}">${escaped(content)}</text>`
const dotsAt = (points: readonly (readonly [x: number, y: number])[]): string =>
  `<path d="${points.map(([x, y]) => `M${x.toFixed(1)} ${y.toFixed(1)}h0`).join('')}" stroke="#3b82f6" stroke-width="5" stroke-linecap="round" opacity=".3"/>`
export const svg = (width: number, height: number, parts: readonly string[]): string =>
  `<svg xmlns="http://www.w3.org/2000/svg" width="${width}" height="${height}" viewBox="0 0 ${width} ${height}" font-family="sans-serif" font-size="13" fill="#808080">\n${parts.join('\n')}\n</svg>\n`

/**
 * One panel for each measure. Each sample is a dot, and the median has its value. Readable on light
 * and dark pages.
 */
export const plotOf = (result: Result): string =>
  result.plot ?? (result.isCurve ? curvesOf(result) : stripsOf(result))

/**
 * Rows from left to right at equal distances, values from 0 up. Rows of another checkout make a
 * second line.
 */
function curvesOf({ figures }: Result): string {
  const [width, height, margin] = [440, 230, 45]
  const parts = [...figures].flatMap(([measure, rows], panel) => {
    const [left, top] = [(panel % 2) * width, Math.floor(panel / 2) * height]
    const [pointOf, checkoutOf] = [
      (row: string) => row.replace(/ \(.*/, ''),
      (row: string) => /\(.*/.exec(row)?.[0],
    ]
    const points = [...new Set([...rows.keys()].map(pointOf))]
    const most = Math.max(...[...rows.values()].flat(), Number.MIN_VALUE)
    const x = (row: string): number =>
      left +
      margin +
      (points.indexOf(pointOf(row)) * (width - 2 * margin)) / Math.max(1, points.length - 1)
    const y = (value: number): number =>
      top + height - margin - (value / most) * (height - 2 * margin - 10)
    const lines = [...new Set([...rows.keys()].map(checkoutOf))].map((checkout) => {
      const path = [...rows].flatMap(([row, samples]) =>
        checkoutOf(row) === checkout
          ? `${x(row).toFixed(1)} ${y(quantile(samples, 0.5)).toFixed(1)}`
          : [],
      )
      return `<path d="M${path.join('L')}" fill="none" stroke="${checkout === undefined ? '#d97706' : '#888'}" stroke-width="2"/>`
    })
    return [
      text(left + 15, top + 22, measure),
      `<path d="M${left + 15} ${y(0)}h${width - 30}" stroke="#888"/>`,
      ...points.map((point) => text(x(point), y(0) + 20, point, 'middle')),
      ...lines,
      ...[...rows].flatMap(([row, samples]) => [
        dotsAt(samples.map((value) => [x(row), y(value)])),
        text(x(row) - 6, y(quantile(samples, 0.5)) - 7, format(quantile(samples, 0.5)), 'end'),
      ]),
    ]
  })
  return svg(2 * width, Math.ceil(figures.size / 2) * height, parts)
}

/** Rows from top to bottom, values on a logarithmic scale. */
function stripsOf(result: Result): string {
  const rows = rowsOf(result)
  const [left, panel, gap, top, height] = [250, 220, 25, 40, 24]
  const parts = rows.map((row, index) => text(left - 12, top + index * height + 17, row, 'end'))
  for (const [column, [measure, samples]] of [...result.figures].entries()) {
    const all = [...samples.values()].flat().map((value) => Math.log10(Math.max(value, 0.01)))
    const [low, high] = [Math.min(...all) - 0.1, Math.max(...all) + 0.5]
    const start = left + column * (panel + gap)
    const x = (value: number): number =>
      start + ((Math.log10(Math.max(value, 0.01)) - low) / (high - low)) * panel
    parts.push(
      text(start, 22, measure),
      `<path d="M${start} ${top}v${rows.length * height}" stroke="#888"/>`,
    )
    for (const [index, row] of rows.entries()) {
      const values = samples.get(row)
      if (values === undefined) continue
      const y = top + index * height + 12
      const median = x(quantile(values, 0.5))
      parts.push(dotsAt(values.map((value) => [x(value), y])))
      parts.push(`<path d="M${median.toFixed(1)} ${y - 8}v16" stroke="#d97706" stroke-width="2"/>`)
      parts.push(text(Math.max(...values.map(x)) + 6, y + 5, format(quantile(values, 0.5))))
    }
  }
  return svg(left + result.figures.size * (panel + gap), top + rows.length * height + 10, parts)
}

export const leftOutOf = ({ leftOut }: Result): string[] =>
  [...leftOut].map(([name, reason]) => `Left out: ${name}, because ${reason}.`)
