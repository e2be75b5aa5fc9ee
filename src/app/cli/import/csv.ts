/**
 * The CSV format of `lampfield db import` and `lampfield db export`. Cells are escaped so that a
 * spreadsheet does not turn them into numbers, dates or formulas.
 */
import { CsvError, parse } from 'csv-parse/sync'
import type { DatabaseValue } from '../../api/schemas.ts'
import { parseFieldName, parseRow, type RowProblem, type RowField, type RowHandler } from './row.ts'

/**
 * Words that spreadsheets convert to booleans, in English, German, French and Spanish. The month
 * names below cover the same languages.
 */
const booleanWords = 'true|false|wahr|falsch|vrai|faux|verdadero|falso'
const monthPrefixes =
  'jan|ene|f[eé][bv]|m[aä]r|a[pvb]r|ma[yi]|ju[nli]|aug|aoû|ago|sep|o[ck]t|nov|d[eéi][cz]'

/**
 * Pairs of patterns that protect CSV cells from spreadsheets: the export adds an apostrophe, and
 * the import removes it. Without the apostrophe, a spreadsheet would evaluate `=A1`, and convert
 * `007`, `+4930123`, `may/1` and `true` to numbers, dates and booleans. Spreadsheets preserve the
 * apostrophe when saving. Text such as `'007` gets a second apostrophe, so that the import can
 * always remove exactly one.
 */
const spreadsheetEscapes: readonly (readonly [add: RegExp, remove: RegExp])[] = [
  ['^', String.raw`'*(?:[^\p{L}']|(?:${booleanWords})\s*$|(?:${monthPrefixes})\p{L}*[\s./-]*\d)`],
  // Escape a formula after a semicolon, because spreadsheets that split on semicolons start a new
  // cell there.
  ['(?<=;)', String.raw`'*\s*[=+@-]`],
  // Put an apostrophe after trailing whitespace, which the import would otherwise trim from the
  // cell.
  [String.raw`(?<=\s)`, "'*$"],
].map(([before, after]) => [
  new RegExp(`${before}(?=${after})`, 'giu'),
  new RegExp(`${before}'(?=${after})`, 'giu'),
])

const escapeForSpreadsheet = (text: string): string =>
  spreadsheetEscapes.reduce((result, [add]) => result.replace(add, "'"), text)
const unescapeFromSpreadsheet = (cell: string): string =>
  spreadsheetEscapes.reduceRight((result, [, remove]) => result.replace(remove, ''), cell)

/**
 * Returns the text that another system meant by a cell. Databases write an empty field as `NULL` or
 * `\N`, and some programs protect text from spreadsheets with the formula `="text"`.
 */
export function readForeignCell(cell: string): string {
  if (cell === 'NULL' || cell === '\\N') return ''
  const [, quoted] = /^="((?:[^"]|"")*)"$/.exec(cell) ?? []
  return quoted?.replaceAll('""', '"') ?? unescapeFromSpreadsheet(cell)
}

const exportHeader = 'key,value,expires'

/**
 * Formats values as a CSV file. The file starts with a byte-order mark, because Excel does not
 * recognise UTF-8 without one.
 */
export function formatCsv(values: readonly DatabaseValue[]): string {
  const quoteCell = (text: string): string =>
    /[",;]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text
  const lines = values.map(({ key, value, expiresAt }) =>
    [key, value, expiresAt === undefined ? '' : new Date(expiresAt).toISOString()]
      .map((text) => quoteCell(escapeForSpreadsheet(text)))
      .join(','),
  )
  return `\ufeff${[exportHeader, ...lines].join('\n')}\n`
}

/**
 * Maximum size of a CSV row. The limit is far larger than a key plus a value, because extra columns
 * can hold long comments.
 */
const maxRowBytes = 1e6
const rowTooLongMessage = `this row has more than ${maxRowBytes / 1e6} MB: shorten it, or close its quotation marks`

/** Options for `csv-parse`, shared so that the header and the rows are parsed the same way. */
const parserOptions = {
  record_delimiter: '\n',
  trim: true,
  relax_column_count: true,
  relax_quotes: true,
}
export const delimiters = [',', ';', '\t', '|']

/**
 * Maximum number of lines that a CSV header may span. Quoted column titles can contain line breaks.
 */
const maxHeaderLines = 10

/**
 * Matches a long number that a spreadsheet has rounded to scientific notation, such as
 * `4.93012E+11` or `4,93012345678901E+018`.
 */
const roundedNumberPattern = /^[+-]?\d([.,]\d+)?E\+\d{2,3}$/i

interface CsvHeader {
  readonly delimiter: string
  readonly fields: readonly (RowField | undefined)[]
}

/**
 * Tries to parse a CSV header that starts at `lines[index]`. Returns undefined unless some
 * delimiter yields both a `key` and a `value` column.
 */
export function parseHeaderAt(lines: readonly string[], index: number): CsvHeader | undefined {
  const line = lines[index] ?? ''
  if (line.length > maxRowBytes) return undefined

  const hasOpenQuote = line.split('"').length % 2 === 0
  const text = hasOpenQuote ? lines.slice(index, index + maxHeaderLines).join('\n') : line
  if (!/key/i.test(text)) return undefined

  return delimiters
    .map((delimiter) => ({
      delimiter,
      fields: parseFirstRecord(text, delimiter).map(parseFieldName),
    }))
    .find(({ fields }) => fields.includes('key') && fields.includes('value'))
}

function parseFirstRecord(text: string, delimiter: string): string[] {
  try {
    return parse(text.slice(0, maxRowBytes), { ...parserOptions, delimiter, to: 1 })[0] ?? []
  } catch (error) {
    if (error instanceof CsvError) return []
    throw error
  }
}

/**
 * Parses CSV lines, the first of which is the header, and passes each row or problem to `onRow`.
 */
export function readCsv(
  lines: readonly string[],
  firstLine: number,
  { delimiter, fields }: CsvHeader,
  onRow: RowHandler,
): void {
  const duplicateField = fields.find(
    (field, index) => field !== undefined && fields.indexOf(field) < index,
  )
  if (duplicateField !== undefined) {
    return onRow({
      line: firstLine,
      message: `there are two columns for ${duplicateField}: rename or remove one`,
    })
  }

  const usedColumns = fields.flatMap((field, index) => (field === undefined ? [] : [index]))
  let header: readonly string[] = []
  const syntaxProblem = readRecords(lines, firstLine, delimiter, ({ line, cells }) => {
    if (line === firstLine) header = cells
    if (repeatsHeader(cells, header, usedColumns)) return

    const message = cellsErrorMessage(cells, fields.length, usedColumns)
    if (message !== undefined) return onRow({ line, message })

    onRow(
      lines[0] === exportHeader
        ? parseRow(line, fields, cells.map(unescapeFromSpreadsheet))
        : { ...parseRow(line, fields, cells.map(readForeignCell)), isForeign: true },
    )
  })
  if (syntaxProblem !== undefined) onRow(syntaxProblem)
}

/** Whether a row is the header, which comes again in a file that was joined from several exports. */
export const repeatsHeader = (
  cells: readonly string[],
  header: readonly string[],
  usedColumns: readonly number[],
): boolean => usedColumns.every((index) => cells[index] === header[index])

export interface CsvRecord {
  /** Line number at which this record starts. */
  readonly line: number
  readonly cells: readonly string[]
}

/**
 * Passes each non-empty CSV record to `onRecord`. If parsing stops at a syntax error or an
 * oversized row, returns that problem.
 */
export function readRecords(
  lines: readonly string[],
  firstLine: number,
  delimiter: string,
  onRecord: (record: CsvRecord) => void,
): RowProblem | undefined {
  // Reject oversized lines before parsing. The parser's own limit, `max_record_size`, does not
  // count delimiters and spaces, so a huge line of commas would pass it.
  const longLineIndex = lines.findIndex(({ length }) => length > maxRowBytes)
  if (longLineIndex >= 0) return { line: firstLine + longLineIndex, message: rowTooLongMessage }

  let line = firstLine
  const onParsed = (record: string[]): null => {
    // Trim inside quotation marks too, because a spreadsheet adds quotation marks to some cells
    // when it saves.
    const cells = record.map((cell) => cell.trim())
    if (cells.some(Boolean)) onRecord({ line, cells })

    line += record.join('').split('\n').length
    return null
  }

  try {
    parse(lines.join('\n'), {
      ...parserOptions,
      delimiter,
      max_record_size: maxRowBytes,
      on_record: onParsed,
    })
    return undefined
  } catch (error) {
    if (!(error instanceof CsvError)) throw error
    if (error.code === 'CSV_MAX_RECORD_SIZE') return { line, message: rowTooLongMessage }
    return {
      line,
      message:
        'the quotation marks do not match: put them around the whole cell, and write each one inside it twice',
    }
  }
}

/**
 * Returns an error message if a row has more cells than the header, or if a spreadsheet has rounded
 * a number in one of the `usedColumns` (the indexes of the imported columns).
 */
export function cellsErrorMessage(
  cells: readonly string[],
  columnCount: number,
  usedColumns: readonly number[],
): string | undefined {
  if (cells.slice(columnCount).some(Boolean)) {
    const remedy = 'put a value that contains the separator in quotation marks'
    return `there are more cells than in the header: ${remedy}`
  }

  const roundedCell = cells.find(
    (cell, index) => usedColumns.includes(index) && roundedNumberPattern.test(cell),
  )
  if (roundedCell === undefined) return undefined

  const remedy = 'format the column as text, and enter the number again'
  return `a spreadsheet has rounded this number to ${roundedCell}: ${remedy}`
}
