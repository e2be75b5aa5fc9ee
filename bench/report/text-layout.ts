/** Fits paragraphs and tables into the width of a terminal. */
import { range, sum } from '../harness/numbers.ts'

const gap = '  '
/** The longest line of a cell, as a share of the whole width. Only labels and notes reach it. */
const maxCellShare = 0.4

interface Layout {
  /** A title wraps at the width of its column's cells, but not into lines shorter than this. */
  readonly minTitleWidth: number
  readonly hasSpreadBelow: boolean
}

/** From the widest to the narrowest. */
const layouts: readonly Layout[] = [
  { minTitleWidth: Infinity, hasSpreadBelow: false },
  { minTitleWidth: 10, hasSpreadBelow: false },
  { minTitleWidth: 10, hasSpreadBelow: true },
]

/** The lines of one cell. */
type Cell = readonly string[]

interface Column {
  readonly title: Cell
  readonly cells: readonly Cell[]
  readonly width: number
}

/** Breaks text at spaces. A word that is longer than the width, such as a path, stays whole. */
export function wrap(text: string, width: number): string[] {
  const [first = '', ...words] = text.split(' ')
  const lines = [first]
  for (const word of words) {
    const longer = `${lines.at(-1)} ${word}`
    if (longer.length <= width) lines[lines.length - 1] = longer
    else lines.push(word)
  }
  return lines
}

/**
 * Returns the lines of a table whose first column labels the rows, in the widest layout that fits.
 * Columns that do not even fit in the narrowest one continue in a further table.
 */
export function layOutTable(
  head: readonly string[],
  body: readonly (readonly string[])[],
  width: number,
): string[] {
  const candidates = layouts.map(({ minTitleWidth, hasSpreadBelow }) =>
    head.map((title, index) => {
      const cells = body
        .map((row) => (hasSpreadBelow ? splitOffSpread(row[index]!) : [row[index]!]))
        .map((lines) => lines.flatMap((line) => wrap(line, maxCellShare * width)))
      return createColumn(title, cells, minTitleWidth)
    }),
  )
  const [labels, ...columns] =
    candidates.find((candidate) => widthOf(candidate) <= width) ?? candidates.at(-1)!

  const tables = [[labels!]]
  for (const column of columns) {
    const table = tables.at(-1)!
    if (table.length === 1 || widthOf([...table, column]) <= width) table.push(column)
    else tables.push([labels!, column])
  }
  return tables.flatMap((table) => ['', ...renderColumns(table)]).slice(1)
}

const splitOffSpread = (cell: string): string[] => cell.split(/ (?=\(\S+ to .+\)$)/)

const longestOf = (lines: readonly string[]): number =>
  Math.max(...lines.map(({ length }) => length))

const widthOf = (columns: readonly Column[]): number =>
  sum(columns.map(({ width }) => width + gap.length)) - gap.length

function createColumn(text: string, cells: readonly Cell[], minTitleWidth: number): Column {
  const title = wrap(text, Math.max(minTitleWidth, longestOf(cells.flat())))
  return { title, cells, width: longestOf([...title, ...cells.flat()]) }
}

function renderColumns(columns: readonly Column[]): string[] {
  const titles = columns.map(({ title }) => title)
  const rule = columns.map(({ width }) => ['-'.repeat(width)])
  const rows = columns[0]!.cells.map((_, row) => columns.map(({ cells }) => cells[row]!))

  return [titles, rule, ...rows].flatMap((cells) => {
    const height = Math.max(...cells.map(({ length }) => length))
    return range(height).map((line) =>
      cells
        .map((cell, index) => (cell[line] ?? '').padEnd(columns[index]!.width))
        .join(gap)
        .trimEnd(),
    )
  })
}
