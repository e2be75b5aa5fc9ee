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
 * Formats a table whose first row has the titles. If it is too wide, each spread moves below its
 * median, and the columns that still do not fit continue in a further table.
 */
export function formatTextTable(rows: Rows, width: number): string {
  const fits = (candidate: Rows): boolean =>
    sum(columnWidthsOf(candidate, width).map((each) => each + gap)) - gap <= width
  if (fits(rows)) return render(rows, width)

  const narrow = rows.map((row) => row.map((cell) => cell.replace(/ (?=\(\S+ to .+\)$)/, '\n')))
  let end = rows[0]!.length
  const firstColumns = (): Rows => narrow.map((row) => row.slice(0, end))
  while (end > 2 && !fits(firstColumns())) end -= 1

  const text = render(firstColumns(), width)
  if (end === rows[0]!.length) return text

  const rest = rows.map((row) => [row[0]!, ...row.slice(end)])
  return `${text}\n\n${formatTextTable(rest, width)}`
}

function columnWidthsOf([titles, ...body]: Rows, width: number): number[] {
  const longest = (lines: readonly string[]): number =>
    Math.max(...lines.map(({ length }) => length))

  return range(titles!.length).map((column) => {
    const title = titles![column]!
    const titleWidth = Math.max(Math.min(title.length, minTitleWidth), longest(title.split(' ')))
    const cellWidth = longest(body.flatMap((row) => row[column]!.split('\n')))
    return Math.max(titleWidth, Math.min(cellWidth, Math.ceil(maxColumnShare * width)))
  })
}

function render(rows: Rows, width: number): string {
  const text = table(rows, {
    border: { ...getBorderCharacters('void'), joinBody: '-' },
    drawHorizontalLine: (index) => index === 1,
    columns: columnWidthsOf(rows, width).map((columnWidth, column, { length }) => ({
      width: columnWidth,
      wrapWord: true,
      paddingLeft: 0,
      paddingRight: column < length - 1 ? gap : 0,
    })),
  })
  return text.replaceAll(/ +$/gm, '').trimEnd()
}
