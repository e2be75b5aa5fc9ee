/** Reads the file of `db import`, and checks all of it before the node gets any value. */
import { createReadStream } from 'node:fs'
import { importLimits, isInFamily } from '../../control/routes/database-bulk.ts'
import type { DatabaseValue } from '../../control/schemas.ts'
import { readTextStream, type TextFile } from '../../control/text-file.ts'
import { counted, warn, type Terminal } from '../terminal.ts'
import { readRows, unsupportedFormatOf } from './formats.ts'
import { columnsOf, readPhoneBook, type Columns, type Skipped } from './phone-book.ts'
import { printable, refusal, type Fault } from './row.ts'
import { Selection } from './selection.ts'

/** A file with more errors mostly has the same one on each line. */
const faultsShown = 10

/** The export of Outlook has some 90 columns. */
const columnsShown = 200

interface ImportOptions {
  /** Only the values of this family are read. Keys take it if the file has no families. */
  readonly family: string | undefined
  readonly encoding: string | undefined
  /** Whether values that the file lacks will be deleted. */
  readonly replaces: boolean
  /** With these, the file is read as a phone book. */
  readonly columns: Columns | undefined
  /** The command to suggest for a phone book whose columns are not chosen right. */
  readonly phoneBookCommand: string
}

/** Returns the values of a file, or throws `file-invalid`. The path `-` is standard input. */
export async function readImportFile(
  path: string,
  { family, encoding, replaces, columns, phoneBookCommand }: ImportOptions,
  terminal: Terminal,
): Promise<{ values: DatabaseValue[]; skipped: Skipped }> {
  const name = path === '-' ? 'standard input' : path
  const stream = path === '-' ? terminal.stdin : createReadStream(path)
  const file = await readTextStream(stream, name, importLimits, encoding)
  const unsupported = unsupportedFormatOf(file.text)
  if (unsupported !== undefined) {
    throw refusal(`${name} is in ${unsupported} format: export the phone book as CSV instead`)
  }
  warnOfEncoding(name, file, terminal)

  const selection = new Selection(name, family)
  let skipped = { number: 0, name: 0 }
  let unknownLines = Number.POSITIVE_INFINITY
  if (columns === undefined) unknownLines = readRows(file.text, (row) => selection.addRow(row))
  else skipped = readPhoneBook(file.text, columns, (row) => selection.addContact(row))
  const { values, faults } = selection.finish()

  const lacksFamily = family !== undefined && values.length === 0
  const errors = faults.filter(
    ({ severity }) =>
      lacksFamily || severity === undefined || (replaces && severity === 'incomplete'),
  )
  if (errors.length > 0 || lacksFamily) {
    const wanted =
      columns === undefined ? `value of the family ${family}` : 'row with a number and a name'
    const reasons =
      errors.length > 0 ? faultLines(name, errors, 'error') : [`${name} has no ${wanted}`]
    const hint = values.length === 0 ? columnsHint(file.text, unknownLines, phoneBookCommand) : []
    throw refusal(...reasons, ...hint)
  }

  for (const line of faultLines(name, faults, 'warning')) warn(terminal, line)
  return { values, skipped }
}

/** Returns the end of a message about a missing family, if these keys have it in another case. */
export function familyHint(family: string, keys: readonly string[]): string {
  const similar = keys.find((key) => isInFamily(key.toLowerCase(), family.toLowerCase()))
  return similar === undefined ? '' : `: case matters, and there is a key ${printable(similar)}`
}

function warnOfEncoding(name: string, file: TextFile, terminal: Terminal): void {
  if (file.overridesUtf8) warn(terminal, `${name} looks like UTF-8: if it is, leave out --encoding`)

  const [line] = file.legacyLines
  if (line === undefined) return

  const sample = printable(file.text.split('\n')[line - 1] ?? '')
  warn(
    terminal,
    `${name}:${line}: this is not UTF-8, so it was read as Windows-1252: "${sample}". ` +
      'If that is wrong, import it again with its encoding, such as --encoding windows-1250',
  )
}

/**
 * Lists the columns of a table that begins in the lines of no known format. It can go on below
 * them, because a contact's note such as `Tel/Fax: 030` looks like a listing of Asterisk.
 */
function columnsHint(text: string, unknownLines: number, command: string): string[] {
  const record = columnsOf(text)
  if (record === undefined || record.line > unknownLines) return []

  return [
    `line ${record.line} has these columns:`,
    ...record.cells
      .slice(0, columnsShown)
      .map((cell, at) => `${String(at + 1).padStart(4)}  ${printable(cell)}`),
    'to import a phone book, choose its columns by position or heading, with commas between several:',
    `  ${command}`,
  ]
}

function faultLines(name: string, faults: readonly Fault[], noun: 'error' | 'warning'): string[] {
  const lines = faults.slice(0, faultsShown).map(({ line, fault }) => `${name}:${line}: ${fault}`)
  const hidden = faults.length - lines.length
  return hidden === 0 ? lines : [...lines, `and ${counted(hidden, `more ${noun}`)}`]
}
