/** Reads the file of `db import`, and checks all of it before the node gets any value. */
import { createReadStream } from 'node:fs'
import { importFault, importLimits, isInFamily } from '../../control/routes/database-bulk.ts'
import type { DatabaseValue } from '../../control/schemas.ts'
import { readTextStream, type TextFile } from '../../control/text-file.ts'
import { LampfieldError } from '../../model/error.ts'
import { counted, warn, type Terminal } from '../terminal.ts'
import { readRows } from './formats.ts'
import type { Fault, Row } from './row.ts'

/** A file with more errors mostly has the same one on each line. */
const faultsShown = 10

interface ImportOptions {
  /** Only the values of this family are read. */
  readonly family: string | undefined
  readonly encoding: string | undefined
  /** Whether values that the file lacks will be deleted. */
  readonly replaces: boolean
}

/** Returns the values of a file, or throws `file-invalid`. The path `-` is standard input. */
export async function readImportFile(
  path: string,
  { family, encoding, replaces }: ImportOptions,
  terminal: Terminal,
): Promise<DatabaseValue[]> {
  const name = path === '-' ? 'standard input' : path
  const stream = path === '-' ? terminal.stdin : createReadStream(path)
  const file = await readTextStream(stream, name, importLimits, encoding)
  warnOfEncoding(name, file, terminal)

  const { values, faults } = readValues(name, file.text, family)
  const lacksFamily = family !== undefined && values.length === 0
  const refusing = replaces || lacksFamily ? faults : faults.filter(({ isWarning }) => !isWarning)
  if (refusing.length > 0) throw refusal(...faultLines(name, refusing))

  if (lacksFamily) throw refusal(`${name} has no value of the family ${family}`)

  for (const line of faultLines(name, faults)) warn(terminal, line)
  return values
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
 * Returns the values of a family, each key once, and the errors of the file. Throws at the first
 * value beyond a limit.
 */
function readValues(
  name: string,
  text: string,
  family: string | undefined,
): { values: DatabaseValue[]; faults: Fault[] } {
  const byKey = new Map<string, Row>()
  const faults: Fault[] = []
  let requestBytes = JSON.stringify({ values: [] }).length

  const add = (row: Row): void => {
    const { line, ...value } = row
    byKey.set(row.key, row)
    requestBytes += Buffer.byteLength(`${JSON.stringify(value)},`)

    if (byKey.size > importLimits.values) {
      throw refusal(
        `${name}:${line}: there are more than ${counted(importLimits.values, 'value')}: split the file`,
      )
    }
    if (requestBytes > importLimits.requestBytes) {
      const limit = `${importLimits.requestBytes / 1e6} MB`
      throw refusal(`${name}:${line}: the values take more than ${limit} as JSON: split the file`)
    }
  }

  readRows(text, (row) => {
    if ('fault' in row) {
      faults.push(row)
    } else if (isInFamily(row.key, family)) {
      const first = byKey.get(row.key) ?? row
      if (first === row) add(row)

      const fault = importFault(row) ?? conflictOf(first, row)
      if (fault !== undefined) faults.push({ line: row.line, fault })
    } else if (!row.key.includes('/')) {
      const fault =
        `the key has no family, and the argument ${family} only selects keys: ` +
        `write ${family}/${printable(row.key)}, or add a column "family"`
      faults.push({ line: row.line, fault, isWarning: true })
    } else if (isInFamily(loosely(row.key), loosely(family ?? ''))) {
      const fault = `the key ${printable(row.key)} is not in the family ${family}, because case and spaces matter: correct or remove it`
      faults.push({ line: row.line, fault, isWarning: true })
    }
  })

  return { values: Array.from(byKey.values(), ({ line, ...value }) => value), faults }
}

const loosely = (name: string): string => name.toLowerCase().replaceAll(/[\s\p{Cf}]/gu, '')

function conflictOf(first: Row, later: Row): string | undefined {
  if (first.value === later.value && first.expiresAt === later.expiresAt) return undefined
  return `line ${first.line} has the same key with another value: remove one of them`
}

function faultLines(name: string, faults: readonly Fault[]): string[] {
  const lines = faults.slice(0, faultsShown).map(({ line, fault }) => `${name}:${line}: ${fault}`)
  const hidden = faults.length - lines.length
  return hidden === 0 ? lines : [...lines, `and ${counted(hidden, 'more error')}`]
}

/** Text from a file must not send control sequences to the terminal. */
const printable = (text: string): string =>
  text
    .replaceAll(/[\s\p{Cc}]+/gu, ' ')
    .trim()
    .slice(0, 100)

const refusal = (...reasons: readonly string[]): LampfieldError =>
  new LampfieldError('file-invalid', [...reasons, 'nothing was imported'].join('\n'))
