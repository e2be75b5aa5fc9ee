/** Reads the CSV of another system's phone book, from the columns that the user has chosen. */
import { createGlobMatcher } from '../../model/name.ts'
import {
  cellsErrorMessage,
  delimiters,
  readRecords,
  unescapeFromSpreadsheet,
  type CsvRecord,
} from './csv.ts'
import { parseCallerId, splitNumbers } from './phone-number.ts'
import { sanitizeForTerminal, maxTitleLines, type RowHandler } from './row.ts'

/** Each is a list of headings, which can contain `*`, or of positions from 1, separated by commas. */
export interface PhoneBookColumns {
  readonly numbers: string
  readonly names: string
}

/** How many rows were skipped, by what they lack. */
export interface SkippedRowCounts {
  number: number
  name: number
}

/** The first records of a file, as one delimiter splits them. */
interface DelimiterSample {
  readonly delimiter: string
  readonly records: readonly CsvRecord[]
}

/** Where the chosen columns are. Their indexes count from 0. */
interface ColumnLayout {
  readonly delimiter: string
  /** Undefined if all columns are chosen by position. */
  readonly header: CsvRecord | undefined
  readonly numbers: readonly number[]
  readonly names: readonly number[]
}

/** Reports each number as a key without a family, with the name as its value. */
export function readPhoneBook(
  text: string,
  columns: PhoneBookColumns,
  onRow: RowHandler,
): SkippedRowCounts {
  const skipped = { number: 0, name: 0 }
  const layout = findColumnLayout(text, columns)
  if (layout === undefined) {
    onRow({ line: 1, message: formatMissingColumns(text, columns) })
    return skipped
  }

  const { delimiter, header } = layout
  const onRecord = ({ line, cells }: CsvRecord): void => {
    if (line <= (header?.line ?? 0)) return

    const message = cellsErrorMessage(cells, header?.cells.length ?? cells.length, layout.numbers)
    if (message !== undefined) return onRow({ line, message })

    const cellAt = (index: number): string => unescapeFromSpreadsheet(cells[index] ?? '')
    const name = layout.names.map(cellAt).join(' ').replaceAll(/\s+/g, ' ').trim()
    const numbers = extractCallerIds(layout.numbers.map(cellAt), line, onRow)

    if (numbers.length === 0) skipped.number += 1
    else if (name === '') skipped.name += 1
    else for (const key of numbers) onRow({ line, key, value: name })
  }

  const syntaxProblem = readRecords(text.split('\n'), 1, delimiter, onRecord)
  if (syntaxProblem !== undefined) onRow(syntaxProblem)
  return skipped
}

/** Returns the header of a table, or else its fullest row. Undefined if the text is no table. */
export function findLikelyHeader(text: string): CsvRecord | undefined {
  const countFilledCells = ({ cells }: CsvRecord): number => cells.filter(Boolean).length
  const [bestSample] = sampleDelimiters(text)

  return bestSample?.records
    .filter(hasSeveralCells)
    .sort((a, b) => countFilledCells(b) - countFilledCells(a))[0]
}

function extractCallerIds(cells: readonly string[], line: number, onRow: RowHandler): string[] {
  return cells.flatMap(splitNumbers).flatMap((input) => {
    const callerId = parseCallerId(input)
    if (callerId !== undefined) return [callerId]

    const message = `"${sanitizeForTerminal(input)}" is not a phone number, and is skipped`
    onRow({ line, message, severity: 'warning' })
    return []
  })
}

const hasSeveralCells = ({ cells }: CsvRecord): boolean => cells.length > 1

/** The delimiter that splits the largest share of the records comes first. */
function sampleDelimiters(text: string): DelimiterSample[] {
  const lines = text.split('\n', maxTitleLines)
  const splitShareOf = ({ records }: DelimiterSample): number =>
    records.filter(hasSeveralCells).length / Math.max(1, records.length)

  // The comma loses a tie, because each name can have one: `Smith, Jo;5551234`.
  const samples = delimiters.toReversed().map((delimiter) => {
    const records: CsvRecord[] = []
    // A sample can end inside a cell, so its syntax errors mean nothing.
    readRecords(lines, 1, delimiter, (record) => records.push(record))
    return { delimiter, records }
  })
  return samples.sort((a, b) => splitShareOf(b) - splitShareOf(a))
}

function findColumnLayout(text: string, columns: PhoneBookColumns): ColumnLayout | undefined {
  for (const { delimiter, records } of sampleDelimiters(text)) {
    for (const record of records) {
      const numbers = splitColumnList(columns.numbers, record)
      const names = splitColumnList(columns.names, record)
      const chosenColumns = [...numbers, ...names]
      if (!chosenColumns.every((name) => findColumnIndexes(name, record).length > 0)) continue

      return {
        delimiter,
        header: chosenColumns.every(isPosition) ? undefined : record,
        numbers: distinctIndexesOf(numbers, record),
        names: distinctIndexesOf(names, record),
      }
    }
  }
  return undefined
}

function formatMissingColumns(text: string, { numbers, names }: PhoneBookColumns): string {
  const header = findLikelyHeader(text)
  if (header === undefined) return 'the file has no columns: export the phone book as CSV'

  const missing = [numbers, names]
    .flatMap((list) => splitColumnList(list, header))
    .filter((name) => findColumnIndexes(name, header).length === 0)
  return `there is no column ${missing.map((name) => `"${sanitizeForTerminal(name)}"`).join(' or ')}`
}

const isPosition = (name: string): boolean => /^\s*\d+\s*$/.test(name)

/** Splits a list of columns, unless it is one heading with a comma. */
const splitColumnList = (list: string, header: CsvRecord): string[] =>
  exactIndexesOf(list, header).length > 0 ? [list] : list.split(',')

/** A column that several of the names match is used once. */
const distinctIndexesOf = (names: readonly string[], header: CsvRecord): number[] => [
  ...new Set(names.flatMap((name) => findColumnIndexes(name, header))),
]

/** `*` matches any string, unless a heading has exactly this name, as in `Name*`. */
function findColumnIndexes(name: string, header: CsvRecord): number[] {
  const exact = exactIndexesOf(name, header)
  // A pattern could also match the only cell of a title above the header.
  const isTitle = header.cells.filter(Boolean).length < 2
  if (exact.length > 0 || isTitle) return exact

  const matches = createGlobMatcher(normalizeHeading(name))
  return header.cells.flatMap((cell, index) =>
    cell !== '' && matches(normalizeHeading(cell)) ? [index] : [],
  )
}

/** Several columns can have one heading. */
function exactIndexesOf(name: string, { cells }: CsvRecord): number[] {
  return cells.flatMap((cell, index) => {
    const isMatch = isPosition(name)
      ? Number(name) === index + 1
      : cell !== '' && normalizeHeading(cell) === normalizeHeading(name)
    return isMatch ? [index] : []
  })
}

/** Case, spaces and underscores do not matter in a heading. */
const normalizeHeading = (heading: string): string =>
  heading
    .normalize()
    .toLowerCase()
    .replaceAll(/[\s_\p{Cf}]/gu, '')
