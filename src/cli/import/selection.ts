/** Collects the values that an import will write, and what is wrong with the rows of its file. */
import { importFault, importLimits, isInFamily } from '../../control/routes/database-bulk.ts'
import type { DatabaseValue } from '../../control/schemas.ts'
import { counted } from '../terminal.ts'
import { callerIdOf } from './phone-number.ts'
import { printable, refusal, type Fault, type Row } from './row.ts'

/** The values of one family or of all, each key once. Throws at the first value beyond a limit. */
export class Selection {
  readonly #family: string | undefined
  readonly #byKey = new Map<string, Row>()
  readonly #faults: Fault[] = []
  /** Rows without a family. Only the whole file shows what they mean. */
  readonly #bare: Row[] = []
  #hasFamilies = false
  #requestBytes = JSON.stringify({ values: [] }).length

  constructor(
    private readonly fileName: string,
    family: string | undefined,
  ) {
    this.#family = family?.replaceAll(/^\/|\/$/g, '')
  }

  /** Takes a row of a file with keys and values. */
  addRow(row: Row | Fault): void {
    if ('fault' in row) return void this.#faults.push(row)

    const family = this.#family
    if (family === undefined) return this.#select(row)
    if (!row.key.includes('/')) return void this.#bare.push(row)

    this.#hasFamilies = true
    if (isInFamily(row.key, family)) {
      this.#select(row)
    } else if (isInFamily(loosely(row.key), loosely(family))) {
      const fault = `the key ${printable(row.key)} is not in the family ${family}, because case and spaces matter: correct or remove it`
      this.#faults.push({ line: row.line, fault, severity: 'incomplete' })
    }
  }

  /** Takes a number of a phone book. Contacts often share one, so a second name is no error. */
  addContact(contact: Row | Fault): void {
    if ('fault' in contact) return void this.#faults.push(contact)

    const row = this.#inFamily(contact)
    const first = this.#byKey.get(row.key)
    if (first === undefined) {
      this.#select(row)
    } else if (first.value !== row.value) {
      const fault = `${contact.key} is also on line ${first.line}, and keeps the name "${printable(first.value)}"`
      this.#faults.push({ line: row.line, fault, severity: 'warning' })
    }
  }

  /** Call it once, after the last row. */
  finish(): { values: DatabaseValue[]; faults: Fault[] } {
    for (const row of this.#bare) {
      if (this.#hasFamilies) {
        const fault =
          'the key has no family, but other keys have a slash: ' +
          `write ${this.#family}/${printable(row.key)}, or add a column "family"`
        this.#faults.push({ line: row.line, fault, severity: 'incomplete' })
      } else if (row.key === '') {
        this.#faults.push({ line: row.line, fault: 'the key is missing', severity: 'incomplete' })
      } else {
        this.#select(this.#inFamily(row))
      }
    }

    return {
      values: Array.from(this.#byKey.values(), ({ line, ...value }) => value),
      faults: this.#faults.sort((a, b) => a.line - b.line),
    }
  }

  #inFamily(row: Row): Row {
    return { ...row, key: `${this.#family}/${row.key}` }
  }

  #select(row: Row): void {
    const { line } = row
    const first = this.#byKey.get(row.key) ?? row
    if (first === row) this.#store(row)

    const fault = importFault(row) ?? conflictOf(first, row)
    if (fault !== undefined) return void this.#faults.push({ line, fault })

    const warning = lookupWarning(row)
    if (warning !== undefined) this.#faults.push({ line, fault: warning, severity: 'warning' })
  }

  #store(row: Row): void {
    const { line, ...value } = row
    this.#byKey.set(row.key, row)
    this.#requestBytes += Buffer.byteLength(`${JSON.stringify(value)},`)

    if (this.#byKey.size > importLimits.values) {
      const limit = counted(importLimits.values, 'value')
      throw refusal(`${this.fileName}:${line}: there are more than ${limit}: split the file`)
    }
    if (this.#requestBytes > importLimits.requestBytes) {
      const limit = `${importLimits.requestBytes / 1e6} MB as JSON`
      throw refusal(`${this.fileName}:${line}: the values take more than ${limit}: split the file`)
    }
  }
}

const loosely = (name: string): string => name.toLowerCase().replaceAll(/[\s\p{Cf}]/gu, '')

function conflictOf(first: Row, later: Row): string | undefined {
  if (first.value === later.value && first.expiresAt === later.expiresAt) return undefined
  return `line ${first.line} has the same key with another value: remove one of them`
}

/** States why a dialplan would not find a key or could not dial a value, though it looks right. */
function lookupWarning({ key, value }: Row): string | undefined {
  const inKey = invisibleInNumber(key.slice(key.lastIndexOf('/') + 1))
  if (inKey !== undefined) {
    return `the key has the invisible character ${inKey}, so a lookup will not find it: type it again`
  }

  const inValue = invisibleInNumber(value)
  if (inValue !== undefined) {
    return `the number in the value has the invisible character ${inValue}: type it again`
  }

  const [, formatted] = /^cidname\/([\d+*#]*[^\d+*#].*)/.exec(key) ?? []
  const callerId = formatted && callerIdOf(formatted)
  if (!callerId) return undefined
  return `a caller ID has no spaces or punctuation, so a lookup will not find this key: write ${callerId}`
}

/**
 * Returns the first invisible character of a number, such as the U+202D of one copied from a phone.
 * Other strings need such characters, for right-to-left scripts and emoji.
 */
function invisibleInNumber(text: string): string | undefined {
  // U+FEFF is white space, which the CSV reader drops around a cell.
  const code = /(?!\s)\p{Cf}/u.exec(text)?.[0].codePointAt(0)
  if (code === undefined || callerIdOf(text) === undefined) return undefined

  return `U+${code.toString(16).toUpperCase().padStart(4, '0')}`
}
