/** Reads and writes shared values as CSV, also after a spreadsheet has saved the file. */
import { CsvError, parse } from 'csv-parse/sync'
import type { DatabaseValue } from '../../api/schemas.ts'
import { parseFieldName, parseRow, type RowProblem, type RowField, type RowHandler } from './row.ts'

/** In English, German, French and Spanish. */
const booleanWords = 'true|false|wahr|falsch|vrai|faux|verdadero|falso'
const monthPrefixes =
  'jan|ene|f[eé][bv]|m[aä]r|a[pvb]r|ma[yi]|ju[nli]|aug|aoû|ago|sep|o[ck]t|nov|d[eéi][cz]'

/**
 * A spreadsheet runs `=A1`, and makes numbers, dates and truth values of `007`, `+4930123`, `may/1`
 * and `true`. An apostrophe prevents that, and is still there when the sheet is saved. Each of
 * these places gets one more, so the import can tell it from those of the text.
 */
const spreadsheetEscapes: readonly (readonly [add: RegExp, remove: RegExp])[] = [
  ['^', String.raw`'*(?:[^\p{L}']|(?:${booleanWords})\s*$|(?:${monthPrefixes})\p{L}*[\s./-]*\d)`],
  // Where the separator is a semicolon, a cell begins behind it.
  ['(?<=;)', String.raw`'*\s*[=+@-]`],
  // The import drops spaces around a cell.
  [String.raw`(?<=\s)`, "'*$"],
].map(([before, after]) => [
  new RegExp(`${before}(?=${after})`, 'giu'),
  new RegExp(`${before}'(?=${after})`, 'giu'),
])

const escapeForSpreadsheet = (text: string): string =>
  spreadsheetEscapes.reduce((result, [add]) => result.replace(add, "'"), text)
export const unescapeFromSpreadsheet = (cell: string): string =>
  spreadsheetEscapes.reduceRight((result, [, remove]) => result.replace(remove, ''), cell)

/** With a byte-order mark, without which Excel does not read UTF-8. */
export function formatCsv(values: readonly DatabaseValue[]): string {
  const quoteCell = (text: string): string =>
    /[",;]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text
  const lines = values.map(({ key, value, expiresAt }) =>
    [key, value, expiresAt === undefined ? '' : new Date(expiresAt).toISOString()]
      .map((text) => quoteCell(escapeForSpreadsheet(text)))
      .join(','),
  )
  return `\ufeff${['key,value,expires', ...lines].join('\n')}\n`
}

/** Far above a key and a value, because other columns can have long comments. */
const maxRowBytes = 1e6
const rowTooLongMessage = `this row has more than ${maxRowBytes / 1e6} MB: shorten it, or close its quotation marks`

/** The header and the rows are parsed alike. */
const dialect = { record_delimiter: '\n', trim: true, relax_column_count: true, relax_quotes: true }
export const delimiters = [',', ';', '\t', '|']

/** A quoted title of a column can have line breaks. */
const maxHeaderLines = 10

/** Spreadsheets write a long number as `4.93012E+11` or `4,93012345678901E+018`. */
const roundedNumberPattern = /^[+-]?\d([.,]\d+)?E\+\d{2,3}$/i

interface CsvHeader {
  readonly delimiter: string
  readonly fields: readonly (RowField | undefined)[]
}

/** Returns the header that begins at this index of the lines, if there is one. */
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
    return parse(text.slice(0, maxRowBytes), { ...dialect, delimiter, to: 1 })[0] ?? []
  } catch (error) {
    if (error instanceof CsvError) return []
    throw error
  }
}

/** Reads lines that begin with their header. */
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
  const syntaxProblem = readRecords(lines, firstLine, delimiter, ({ line, cells }) => {
    if (line === firstLine) return

    const message = cellsErrorMessage(cells, fields.length, usedColumns)
    onRow(
      message === undefined
        ? parseRow(line, fields, cells.map(unescapeFromSpreadsheet))
        : { line, message },
    )
  })
  if (syntaxProblem !== undefined) onRow(syntaxProblem)
}

export interface CsvRecord {
  /** The line on which it begins. */
  readonly line: number
  readonly cells: readonly string[]
}

/** Reads the records that are not empty. Returns the error at which it has stopped, if any. */
export function readRecords(
  lines: readonly string[],
  firstLine: number,
  delimiter: string,
  onRecord: (record: CsvRecord) => void,
): RowProblem | undefined {
  // The limit of the parser does not count separators and spaces.
  const longLineIndex = lines.findIndex(({ length }) => length > maxRowBytes)
  if (longLineIndex >= 0) return { line: firstLine + longLineIndex, message: rowTooLongMessage }

  let line = firstLine
  const onParsed = (record: string[]): null => {
    // Spaces are also dropped inside quotation marks, which a spreadsheet sets around some cells.
    const cells = record.map((cell) => cell.trim())
    if (cells.some(Boolean)) onRecord({ line, cells })

    line += record.join('').split('\n').length
    return null
  }

  try {
    parse(lines.join('\n'), {
      ...dialect,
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

/** States what is wrong with a row of a table of this width. `used` has the indexes that matter. */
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
