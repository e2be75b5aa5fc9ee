/**
 * Validates the parsed rows of a file given to `lampfield db import`, and collects the values to
 * write and the problems to report.
 */
import { importErrorMessage, importLimits, isInFamily } from '../../api/routes/database-bulk.ts'
import type { DatabaseValue } from '../../api/schemas.ts'
import { formatCount } from '../../user-io/terminal.ts'
import { hasExtension, parseCallerId } from '../../../pbx/states/phone-number.ts'
import {
  formatLocation,
  sanitizeForTerminal,
  importRefusedError,
  type RowProblem,
  type ImportRow,
} from './row.ts'

/**
 * Accumulates the rows of an import file, optionally filtered by family, and stores each key once.
 * Throws as soon as a value exceeds the import's count or size limit.
 */
export class RowCollector {
  readonly #family: string | undefined
  readonly #rowsByKey = new Map<string, ImportRow>()
  readonly #problems: RowProblem[] = []
  /**
   * Rows whose key has no family prefix, such as `104` instead of `desk/104`. These rows are held
   * back until the whole file has been read, because the user's chosen prefix is added only if no
   * key in the file has a prefix.
   */
  readonly #rowsWithoutFamily: ImportRow[] = []
  /**
   * Rows whose key had to be derived from what the file says, such as a main number from a number
   * with an extension. They are added last, so that a row with that very key wins.
   */
  readonly #derivedRows: ImportRow[] = []
  #hasKeyWithFamily = false
  #requestBytes = JSON.stringify({ values: [] }).length

  constructor(
    private readonly fileName: string,
    family: string | undefined,
  ) {
    this.#family = family?.replaceAll(/^\/|\/$/g, '')
  }

  /** Adds a row of a key-value file, or records the problem that the parser found in it. */
  addRow(row: ImportRow | RowProblem): void {
    if ('message' in row) return void this.#problems.push(row)

    const family = this.#family
    if (family === undefined) return this.#acceptRow(row)
    if (!row.key.includes('/')) return void this.#rowsWithoutFamily.push(row)

    this.#hasKeyWithFamily = true
    if (isInFamily(row.key, family)) {
      this.#acceptRow(row)
    } else if (isInFamily(normalizeName(row.key), normalizeName(family))) {
      const message = `the key ${sanitizeForTerminal(row.key)} is not in the family ${family}, because case and spaces matter: correct or remove it`
      this.#report(row, message, 'incomplete')
    }
  }

  /** Adds a phone book entry, whose key is a formatted phone number. */
  addContact(contact: ImportRow | RowProblem): void {
    if ('message' in contact) return void this.#problems.push(contact)

    const row = this.#withFamilyPrefix({ ...contact, key: parseCallerId(contact.key)! })
    if (hasExtension(contact.key)) this.#derivedRows.push(row)
    else this.#acceptUnlessTaken(row)
  }

  /**
   * Returns all values and problems. Call this once, after the last row. If no key in the file has
   * a family prefix such as `desk/`, the family that the user chose is added to every key now.
   * Otherwise, each key without a prefix is reported as a problem.
   */
  finish(): { values: DatabaseValue[]; problems: RowProblem[] } {
    for (const row of this.#rowsWithoutFamily) {
      if (this.#hasKeyWithFamily) {
        const message =
          'the key has no family, but other keys have a slash: ' +
          `write ${this.#family}/${sanitizeForTerminal(row.key)}, or add a column "family"`
        this.#report(row, message, 'incomplete')
      } else if (row.key === '') {
        this.#report(row, 'the key is missing', 'incomplete')
      } else {
        this.#acceptRow(this.#withFamilyPrefix(row))
      }
    }

    for (const row of this.#derivedRows) this.#acceptUnlessTaken(row)

    return {
      values: Array.from(this.#rowsByKey.values(), withoutOrigin),
      problems: this.#problems.sort((a, b) => a.line - b.line || (a.item ?? 0) - (b.item ?? 0)),
    }
  }

  #withFamilyPrefix(row: ImportRow): ImportRow {
    return { ...row, key: `${this.#family}/${row.key}` }
  }

  /** Contacts often share a number, so a second name only causes a warning, and the first wins. */
  #acceptUnlessTaken(row: ImportRow): void {
    const firstRow = this.#rowsByKey.get(row.key)
    if (firstRow === undefined) {
      this.#acceptRow(row)
    } else if (firstRow.value !== row.value) {
      const message = `${sanitizeForTerminal(lastPartOf(row.key))} is also on line ${firstRow.line}, and keeps the name "${sanitizeForTerminal(firstRow.value)}"`
      this.#report(row, message, 'warning')
    }
  }

  #acceptRow(writtenRow: ImportRow): void {
    const row = writtenRow.isForeign ? withPlainNumbers(writtenRow) : writtenRow
    if (row.key !== writtenRow.key) return void this.#derivedRows.push(row)

    const firstRow = this.#rowsByKey.get(row.key) ?? row
    if (firstRow === row) this.#storeRow(row)

    const message = importErrorMessage(row) ?? conflictErrorMessage(firstRow, row)
    if (message !== undefined) return this.#report(row, message)

    const warning = lookupWarningMessage(row)
    if (warning === undefined) return

    const unreadable = { text: lastPartOf(row.key), name: row.value }
    this.#problems.push({ ...row, message: warning, severity: 'warning', unreadable })
  }

  #report(row: ImportRow, message: string, severity?: RowProblem['severity']): void {
    this.#problems.push({ ...row, message, ...(severity !== undefined && { severity }) })
  }

  #storeRow(row: ImportRow): void {
    this.#rowsByKey.set(row.key, row)
    this.#requestBytes += Buffer.byteLength(`${JSON.stringify(withoutOrigin(row))},`)

    if (this.#rowsByKey.size > importLimits.values) {
      const limit = formatCount(importLimits.values, 'value')
      throw importRefusedError(
        `${formatLocation(this.fileName, row)}: there are more than ${limit}: split the file`,
      )
    }
    if (this.#requestBytes > importLimits.requestBytes) {
      const limit = `${importLimits.requestBytes / 1e6} MB as JSON`
      throw importRefusedError(
        `${formatLocation(this.fileName, row)}: the values take more than ${limit}: split the file`,
      )
    }
  }
}

const withoutOrigin = ({ line, item, isForeign, ...value }: ImportRow): DatabaseValue => value

const lastPartOf = (key: string): string => key.slice(key.lastIndexOf('/') + 1)

const normalizeName = (name: string): string => name.toLowerCase().replaceAll(/[\s\p{Cf}]/gu, '')

function conflictErrorMessage(firstRow: ImportRow, laterRow: ImportRow): string | undefined {
  if (firstRow.value === laterRow.value && firstRow.expiresAt === laterRow.expiresAt) {
    return undefined
  }
  const { line, item } = firstRow
  const place = item === undefined ? `line ${line}` : `item ${item}`
  return `${place} has the same key with another value: remove one of them`
}

/** Returns the number in a key of the family `cidname`, unless it has the form of a caller ID. */
function findFormattedCallerId(key: string): string | undefined {
  const [, number] = /^cidname\/([\p{Cf}\s(+]*\d.*)/u.exec(key) ?? []
  const isPlain = /^\+?\d+$/.test(number ?? '') || parseCallerId(number ?? '') === number
  return isPlain ? undefined : number
}

/** Removes invisible characters from phone numbers, and the formatting from a caller ID. */
function withPlainNumbers(row: ImportRow): ImportRow {
  const withoutInvisible = (text: string): string =>
    findInvisibleCharacter(text) === undefined ? text : text.replaceAll(/\p{Cf}/gu, '')
  const callerId = parseCallerId(findFormattedCallerId(row.key) ?? '')
  const key =
    callerId === undefined ? row.key.replace(/[^/]+/g, withoutInvisible) : `cidname/${callerId}`
  return { ...row, key, value: withoutInvisible(row.value) }
}

/**
 * Returns a warning if a phone number looks correct but would not work in a dialplan. That happens
 * if the key or value contains an invisible character, or if a caller ID key is formatted.
 */
function lookupWarningMessage({ key, value }: ImportRow): string | undefined {
  const invisibleInKey = findInvisibleCharacter(lastPartOf(key))
  if (invisibleInKey !== undefined) {
    return `the key has the invisible character ${invisibleInKey}, so a lookup will not find it: type it again`
  }

  const invisibleInValue = findInvisibleCharacter(value)
  if (invisibleInValue !== undefined) {
    return `the number in the value has the invisible character ${invisibleInValue}: type it again`
  }

  const number = findFormattedCallerId(key)
  if (number === undefined) return undefined
  return `a caller ID has no spaces or punctuation, so a lookup will not find this key: write ${parseCallerId(number) ?? 'only its digits'}`
}

/**
 * If `text` is a phone number, returns the code of its first invisible character, such as the
 * U+202D that comes with a number copied from a phone. Other strings are not checked, because
 * right-to-left scripts and emoji need these characters.
 */
function findInvisibleCharacter(text: string): string | undefined {
  // Find the first invisible (Unicode format) character. U+FEFF is excluded, because JavaScript
  // treats it as whitespace and the CSV parser already trims it from the ends of a cell.
  const codePoint = /(?!\s)\p{Cf}/u.exec(text)?.[0].codePointAt(0)
  if (codePoint === undefined || parseCallerId(text) === undefined) return undefined

  return `U+${codePoint.toString(16).toUpperCase().padStart(4, '0')}`
}
