/** Reads the file of `db import`, and checks all of it before the node gets any value. */
import { createReadStream } from 'node:fs'
import { importLimits, isInFamily } from '../../api/routes/database-bulk.ts'
import type { DatabaseValue } from '../../api/schemas.ts'
import { readTextStream, type TextFile } from '../../user-io/text-file.ts'
import { formatCount, printWarning, type Terminal } from '../../user-io/terminal.ts'
import { readRows, unsupportedFormatOf } from './formats.ts'
import {
  findLikelyHeader,
  readPhoneBook,
  type PhoneBookColumns,
  type SkippedRowCounts,
} from './phone-book.ts'
import { sanitizeForTerminal, importRefusedError, type RowProblem } from './row.ts'
import { RowCollector } from './row-collector.ts'

/** A file with more errors mostly has the same one on each line. */
const maxProblemsShown = 10

/** The export of Outlook has some 90 columns. */
const maxColumnsShown = 200

interface ImportFileOptions {
  /** Only the values of this family are read. Keys take it if the file has no families. */
  readonly family: string | undefined
  readonly encoding: string | undefined
  /** Whether values that the file lacks will be deleted. */
  readonly replacesFamily: boolean
  /** With these, the file is read as a phone book. */
  readonly columns: PhoneBookColumns | undefined
  /** The command to suggest for a phone book whose columns are not chosen right. */
  readonly phoneBookCommand: string
}

/** Returns the values of a file, or throws `file-invalid`. The path `-` is standard input. */
export async function readImportFile(
  path: string,
  { family, encoding, replacesFamily, columns, phoneBookCommand }: ImportFileOptions,
  terminal: Terminal,
): Promise<{ values: DatabaseValue[]; skipped: SkippedRowCounts }> {
  const name = path === '-' ? 'standard input' : path
  const stream = path === '-' ? terminal.stdin : createReadStream(path)
  const file = await readTextStream(stream, name, importLimits, encoding)
  const unsupported = unsupportedFormatOf(file.text)
  if (unsupported !== undefined) {
    throw importRefusedError(
      `${name} is in ${unsupported} format: export the phone book as CSV instead`,
    )
  }
  warnOfEncoding(name, file, terminal)

  const selection = new RowCollector(name, family)
  let skipped = { number: 0, name: 0 }
  let unrecognisedLineCount = Number.POSITIVE_INFINITY
  if (columns === undefined) {
    unrecognisedLineCount = readRows(file.text, (row) => selection.addRow(row))
  } else skipped = readPhoneBook(file.text, columns, (row) => selection.addContact(row))
  const { values, problems } = selection.finish()

  const lacksFamily = family !== undefined && values.length === 0
  const errors = problems.filter(
    ({ severity }) =>
      lacksFamily || severity === undefined || (replacesFamily && severity === 'incomplete'),
  )
  if (errors.length > 0 || lacksFamily) {
    const missingContent =
      columns === undefined ? `value of the family ${family}` : 'row with a number and a name'
    const reasons =
      errors.length > 0
        ? formatProblems(name, errors, 'error')
        : [`${name} has no ${missingContent}`]
    const hint =
      values.length === 0
        ? formatColumnsHint(file.text, unrecognisedLineCount, phoneBookCommand)
        : []
    throw importRefusedError(...reasons, ...hint)
  }

  for (const line of formatProblems(name, problems, 'warning')) printWarning(terminal, line)
  return { values, skipped }
}

/** Returns the end of a message about a missing family, if these keys have it in another case. */
export function formatFamilyCaseHint(family: string, keys: readonly string[]): string {
  const similarKey = keys.find((key) => isInFamily(key.toLowerCase(), family.toLowerCase()))
  return similarKey === undefined
    ? ''
    : `: case matters, and there is a key ${sanitizeForTerminal(similarKey)}`
}

function warnOfEncoding(name: string, file: TextFile, terminal: Terminal): void {
  if (file.overridesUtf8) {
    printWarning(terminal, `${name} looks like UTF-8: if it is, leave out --encoding`)
  }

  const [line] = file.legacyLines
  if (line === undefined) return

  const sample = sanitizeForTerminal(file.text.split('\n')[line - 1] ?? '')
  printWarning(
    terminal,
    `${name}:${line}: this is not UTF-8, so it was read as Windows-1252: "${sample}". ` +
      'If that is wrong, import it again with its encoding, such as --encoding windows-1250',
  )
}

/**
 * Lists the columns of a table that begins in the lines of no known format. It can go on below
 * them, because a contact's note such as `Tel/Fax: 030` looks like a listing of Asterisk.
 */
function formatColumnsHint(text: string, unrecognisedLineCount: number, command: string): string[] {
  const record = findLikelyHeader(text)
  if (record === undefined || record.line > unrecognisedLineCount) return []

  return [
    `line ${record.line} has these columns:`,
    ...record.cells
      .slice(0, maxColumnsShown)
      .map((cell, index) => `${String(index + 1).padStart(4)}  ${sanitizeForTerminal(cell)}`),
    'to import a phone book, choose its columns by position or heading, with commas between several:',
    `  ${command}`,
  ]
}

function formatProblems(
  name: string,
  problems: readonly RowProblem[],
  noun: 'error' | 'warning',
): string[] {
  const lines = problems
    .slice(0, maxProblemsShown)
    .map(({ line, message }) => `${name}:${line}: ${message}`)
  const hiddenCount = problems.length - lines.length
  return hiddenCount === 0 ? lines : [...lines, `and ${formatCount(hiddenCount, `more ${noun}`)}`]
}
