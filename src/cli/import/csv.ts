/** Reads and writes shared values as CSV, also after a spreadsheet has saved the file. */
import { CsvError, parse } from 'csv-parse/sync'
import type { DatabaseValue } from '../../control/schemas.ts'
import { fieldOf, rowOf, type Fault, type Field, type RowHandler } from './row.ts'

/** In English, German, French and Spanish. */
const truthValue = 'true|false|wahr|falsch|vrai|faux|verdadero|falso'
const month =
  'jan|ene|f[eé][bv]|m[aä]r|a[pvb]r|ma[yi]|ju[nli]|aug|aoû|ago|sep|o[ck]t|nov|d[eéi][cz]'

/**
 * A spreadsheet runs `=A1`, and makes numbers, dates and truth values of `007`, `+4930123`, `may/1`
 * and `true`. An apostrophe prevents that, and is still there when the sheet is saved. Each of
 * these places gets one more, so the import can tell it from those of the text.
 */
const guards: readonly (readonly [add: RegExp, remove: RegExp])[] = [
  ['^', String.raw`'*(?:[^\p{L}']|(?:${truthValue})\s*$|(?:${month})\p{L}*[\s./-]*\d)`],
  // Where the separator is a semicolon, a cell begins behind it.
  ['(?<=;)', String.raw`'*\s*[=+@-]`],
  // The import drops spaces around a cell.
  [String.raw`(?<=\s)`, "'*$"],
].map(([before, after]) => [
  new RegExp(`${before}(?=${after})`, 'giu'),
  new RegExp(`${before}'(?=${after})`, 'giu'),
])

const guarded = (text: string): string =>
  guards.reduce((result, [add]) => result.replace(add, "'"), text)
export const unguarded = (cell: string): string =>
  guards.reduceRight((result, [, remove]) => result.replace(remove, ''), cell)

/** With a byte-order mark, without which Excel does not read UTF-8. */
export function csvOf(values: readonly DatabaseValue[]): string {
  const cell = (text: string): string =>
    /[",;]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text
  const lines = values.map(({ key, value, expiresAt }) =>
    [key, value, expiresAt === undefined ? '' : new Date(expiresAt).toISOString()]
      .map((text) => cell(guarded(text)))
      .join(','),
  )
  return `\ufeff${['key,value,expires', ...lines].join('\n')}\n`
}

/** Far above a key and a value, because other columns can have long comments. */
const rowMaxBytes = 1e6
const tooLong = `this row has more than ${rowMaxBytes / 1e6} MB: shorten it, or close its quotation marks`

/** The header and the rows are parsed alike. */
const dialect = { record_delimiter: '\n', trim: true, relax_column_count: true, relax_quotes: true }
export const delimiters = [',', ';', '\t', '|']

/** A quoted title of a column can have line breaks. */
const headerMaxLines = 10

/** Spreadsheets write a long number as `4.93012E+11` or `4,93012345678901E+018`. */
const roundedNumber = /^[+-]?\d([.,]\d+)?E\+\d{2,3}$/i

interface Header {
  readonly delimiter: string
  readonly fields: readonly (Field | undefined)[]
}

/** Returns the header that begins at this index of the lines, if there is one. */
export function headerAt(lines: readonly string[], at: number): Header | undefined {
  const line = lines[at] ?? ''
  if (line.length > rowMaxBytes) return undefined

  const hasOpenQuote = line.split('"').length % 2 === 0
  const text = hasOpenQuote ? lines.slice(at, at + headerMaxLines).join('\n') : line
  if (!/key/i.test(text)) return undefined

  return delimiters
    .map((delimiter) => ({ delimiter, fields: firstRecord(text, delimiter).map(fieldOf) }))
    .find(({ fields }) => fields.includes('key') && fields.includes('value'))
}

function firstRecord(text: string, delimiter: string): string[] {
  try {
    return parse(text.slice(0, rowMaxBytes), { ...dialect, delimiter, to: 1 })[0] ?? []
  } catch (error) {
    if (error instanceof CsvError) return []
    throw error
  }
}

/** Reads lines that begin with their header. */
export function readCsv(
  lines: readonly string[],
  firstLine: number,
  { delimiter, fields }: Header,
  onRow: RowHandler,
): void {
  const twice = fields.find((field, at) => field !== undefined && fields.indexOf(field) < at)
  if (twice !== undefined) {
    return onRow({
      line: firstLine,
      fault: `there are two columns for ${twice}: rename or remove one`,
    })
  }

  const used = fields.flatMap((field, at) => (field === undefined ? [] : [at]))
  const syntaxFault = readRecords(lines, firstLine, delimiter, ({ line, cells }) => {
    if (line === firstLine) return

    const fault = cellsFault(cells, fields.length, used)
    onRow(fault === undefined ? rowOf(line, fields, cells.map(unguarded)) : { line, fault })
  })
  if (syntaxFault !== undefined) onRow(syntaxFault)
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
): Fault | undefined {
  // The limit of the parser does not count separators and spaces.
  const long = lines.findIndex(({ length }) => length > rowMaxBytes)
  if (long >= 0) return { line: firstLine + long, fault: tooLong }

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
      max_record_size: rowMaxBytes,
      on_record: onParsed,
    })
    return undefined
  } catch (error) {
    if (!(error instanceof CsvError)) throw error
    if (error.code === 'CSV_MAX_RECORD_SIZE') return { line, fault: tooLong }
    return {
      line,
      fault:
        'the quotation marks do not match: put them around the whole cell, and write each one inside it twice',
    }
  }
}

/** States what is wrong with a row of a table of this width. `used` has the indexes that matter. */
export function cellsFault(
  cells: readonly string[],
  width: number,
  used: readonly number[],
): string | undefined {
  if (cells.slice(width).some(Boolean)) {
    const remedy = 'put a value that contains the separator in quotation marks'
    return `there are more cells than in the header: ${remedy}`
  }

  const rounded = cells.find((cell, at) => used.includes(at) && roundedNumber.test(cell))
  if (rounded === undefined) return undefined

  const remedy = 'format the column as text, and enter the number again'
  return `a spreadsheet has rounded this number to ${rounded}: ${remedy}`
}
