/** Reads the CSV of another system's phone book, from the columns that the user has chosen. */
import { matcher } from '../../model/name.ts'
import { cellsFault, delimiters, readRecords, unguarded, type CsvRecord } from './csv.ts'
import { callerIdOf, splitNumbers } from './phone-number.ts'
import { printable, titleMaxLines, type RowHandler } from './row.ts'

/** Each is a list of headings, which can contain `*`, or of positions from 1, separated by commas. */
export interface Columns {
  readonly numbers: string
  readonly names: string
}

/** How many rows were skipped, by what they lack. */
export interface Skipped {
  number: number
  name: number
}

/** The first records of a file, as one delimiter splits them. */
interface Sample {
  readonly delimiter: string
  readonly records: readonly CsvRecord[]
}

/** Where the chosen columns are. Their indexes count from 0. */
interface Layout {
  readonly delimiter: string
  /** Undefined if all columns are chosen by position. */
  readonly header: CsvRecord | undefined
  readonly numbers: readonly number[]
  readonly names: readonly number[]
}

/** Reports each number as a key without a family, with the name as its value. */
export function readPhoneBook(text: string, columns: Columns, onRow: RowHandler): Skipped {
  const skipped = { number: 0, name: 0 }
  const layout = layoutOf(text, columns)
  if (layout === undefined) {
    onRow({ line: 1, fault: missingColumns(text, columns) })
    return skipped
  }

  const { delimiter, header } = layout
  const onRecord = ({ line, cells }: CsvRecord): void => {
    if (line <= (header?.line ?? 0)) return

    const fault = cellsFault(cells, header?.cells.length ?? cells.length, layout.numbers)
    if (fault !== undefined) return onRow({ line, fault })

    const cellAt = (index: number): string => unguarded(cells[index] ?? '')
    const name = layout.names.map(cellAt).join(' ').replaceAll(/\s+/g, ' ').trim()
    const numbers = callerIdsIn(layout.numbers.map(cellAt), line, onRow)

    if (numbers.length === 0) skipped.number += 1
    else if (name === '') skipped.name += 1
    else for (const key of numbers) onRow({ line, key, value: name })
  }

  const fault = readRecords(text.split('\n'), 1, delimiter, onRecord)
  if (fault !== undefined) onRow(fault)
  return skipped
}

/** Returns the header of a table, or else its fullest row. Undefined if the text is no table. */
export function columnsOf(text: string): CsvRecord | undefined {
  const filled = ({ cells }: CsvRecord): number => cells.filter(Boolean).length
  const [likeliest] = samplesOf(text)

  return likeliest?.records.filter(isSplit).sort((a, b) => filled(b) - filled(a))[0]
}

function callerIdsIn(cells: readonly string[], line: number, onRow: RowHandler): string[] {
  return cells.flatMap(splitNumbers).flatMap((written) => {
    const callerId = callerIdOf(written)
    if (callerId !== undefined) return [callerId]

    const fault = `"${printable(written)}" is not a phone number, and is skipped`
    onRow({ line, fault, severity: 'warning' })
    return []
  })
}

const isSplit = ({ cells }: CsvRecord): boolean => cells.length > 1

/** The delimiter that splits the largest share of the records comes first. */
function samplesOf(text: string): Sample[] {
  const lines = text.split('\n', titleMaxLines)
  const share = ({ records }: Sample): number =>
    records.filter(isSplit).length / Math.max(1, records.length)

  // The comma loses a tie, because each name can have one: `Smith, Jo;5551234`.
  const samples = delimiters.toReversed().map((delimiter) => {
    const records: CsvRecord[] = []
    // A sample can end inside a cell, so its syntax errors mean nothing.
    readRecords(lines, 1, delimiter, (record) => records.push(record))
    return { delimiter, records }
  })
  return samples.sort((a, b) => share(b) - share(a))
}

function layoutOf(text: string, columns: Columns): Layout | undefined {
  for (const { delimiter, records } of samplesOf(text)) {
    for (const record of records) {
      const numbers = namesIn(columns.numbers, record)
      const names = namesIn(columns.names, record)
      const chosen = [...numbers, ...names]
      if (!chosen.every((name) => indexesOf(name, record).length > 0)) continue

      return {
        delimiter,
        header: chosen.every(isPosition) ? undefined : record,
        numbers: distinctIndexesOf(numbers, record),
        names: distinctIndexesOf(names, record),
      }
    }
  }
  return undefined
}

function missingColumns(text: string, { numbers, names }: Columns): string {
  const header = columnsOf(text)
  if (header === undefined) return 'the file has no columns: export the phone book as CSV'

  const missing = [numbers, names]
    .flatMap((list) => namesIn(list, header))
    .filter((name) => indexesOf(name, header).length === 0)
  return `there is no column ${missing.map((name) => `"${printable(name)}"`).join(' or ')}`
}

const isPosition = (name: string): boolean => /^\s*\d+\s*$/.test(name)

/** Splits a list of columns, unless it is one heading with a comma. */
const namesIn = (list: string, header: CsvRecord): string[] =>
  exactIndexesOf(list, header).length > 0 ? [list] : list.split(',')

/** A column that several of the names match is used once. */
const distinctIndexesOf = (names: readonly string[], header: CsvRecord): number[] => [
  ...new Set(names.flatMap((name) => indexesOf(name, header))),
]

/** `*` matches any string, unless a heading has exactly this name, as in `Name*`. */
function indexesOf(name: string, header: CsvRecord): number[] {
  const exact = exactIndexesOf(name, header)
  // A pattern could also match the only cell of a title above the header.
  const isTitle = header.cells.filter(Boolean).length < 2
  if (exact.length > 0 || isTitle) return exact

  const matches = matcher(folded(name))
  return header.cells.flatMap((cell, index) =>
    cell !== '' && matches(folded(cell)) ? [index] : [],
  )
}

/** Several columns can have one heading. */
function exactIndexesOf(name: string, { cells }: CsvRecord): number[] {
  return cells.flatMap((cell, index) => {
    const isMeant = isPosition(name)
      ? Number(name) === index + 1
      : cell !== '' && folded(cell) === folded(name)
    return isMeant ? [index] : []
  })
}

/** Case, spaces and underscores do not matter in a heading. */
const folded = (heading: string): string =>
  heading
    .normalize()
    .toLowerCase()
    .replaceAll(/[\s_\p{Cf}]/gu, '')
