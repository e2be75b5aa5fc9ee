/** Fits a table of results into the width of a terminal. Its first column labels the rows. */
import { getBorderCharacters, table } from 'table'
import { range, sum } from '../harness/numbers.ts'

type Rows = readonly (readonly string[])[]

const gap = 2
/** A title wraps at the width of its column's cells, but not into lines shorter than this. */
const minTitleWidth = 10
/** The widest column, as a share of the whole width. Only labels and notes reach it. */
const maxColumnShare = 0.4

/**
 * Formats a table whose first row has the titles. If it is too wide, the titles wrap, then each
 * spread moves below its median, and the columns that still do not fit continue in a further table.
 */
export function formatTextTable(rows: Rows, width: number): string {
  const fits = (widths: readonly number[]): boolean =>
    sum(widths) + gap * (widths.length - 1) <= width

  const wide = [Infinity, minTitleWidth].map((each) => columnWidthsOf(rows, width, each)).find(fits)
  if (wide !== undefined) return render(rows, wide)

  const narrow = rows.map((row) => row.map((cell) => cell.replace(/ (?=\(\S+ to .+\)$)/, '\n')))
  const widths = columnWidthsOf(narrow, width, minTitleWidth)
  while (widths.length > 2 && !fits(widths)) widths.pop()

  const end = widths.length
  const text = render(
    narrow.map((row) => row.slice(0, end)),
    widths,
  )
  if (end === rows[0]!.length) return text

  const rest = rows.map((row) => [row[0]!, ...row.slice(end)])
  return `${text}\n\n${formatTextTable(rest, width)}`
}

function columnWidthsOf([titles, ...body]: Rows, width: number, wrapsTitleAt: number): number[] {
  const longest = (lines: readonly string[]): number =>
    Math.max(...lines.map(({ length }) => length))

  return range(titles!.length).map((column) => {
    const title = titles![column]!
    const titleWidth = Math.max(Math.min(title.length, wrapsTitleAt), longest(title.split(' ')))
    const cellWidth = longest(body.flatMap((row) => row[column]!.split('\n')))
    return Math.max(titleWidth, Math.min(cellWidth, Math.ceil(maxColumnShare * width)))
  })
}

function render(rows: Rows, widths: readonly number[]): string {
  const text = table(rows, {
    border: { ...getBorderCharacters('void'), joinBody: '-' },
    drawHorizontalLine: (index) => index === 1,
    columns: widths.map((columnWidth, column, { length }) => ({
      width: columnWidth,
      wrapWord: true,
      paddingLeft: 0,
      paddingRight: column < length - 1 ? gap : 0,
    })),
  })
  return text.replaceAll(/ +$/gm, '').trimEnd()
}
