/**
 * The checksums of the store. `classic-level` never verifies those of its tables, so one changed
 * bit would become a wrong value, and spread to all servers.
 *
 * A record is JSON, followed by the checksum of its name and text. The checksum is written in the
 * four characters that JSON takes for white space, so earlier releases read the record as before.
 * One more record has the XOR of all checksums, which shows when a whole record is lost.
 */
import { hash } from 'node:crypto'

export const totalName = 'checksum'

const digits = ' \t\n\r'
const sumLength = 16

export function sealed(name: string, value: unknown): string {
  const json = JSON.stringify(value)
  const sum = sumOf(name, json)

  let text = json
  for (let index = 0; index < sumLength; index += 1) {
    text += digits.charAt((sum >>> (2 * index)) & 3)
  }
  return text
}

type Unsealed =
  | { readonly kind: 'sound'; readonly value: unknown; readonly sum: number }
  /** A release up to 0.5 wrote it. */
  | { readonly kind: 'unchecked'; readonly value: unknown }
  | { readonly kind: 'damaged' }

function unsealed(name: string, text: string): Unsealed {
  const json = text.trimEnd()
  const value = parsed(json)
  if (value === undefined) return { kind: 'damaged' }
  if (json === text) return { kind: 'unchecked', value }

  const sum = writtenSumOf(text)
  const isSound = text.length === json.length + sumLength && sum === sumOf(name, json)
  return isSound ? { kind: 'sound', value, sum } : { kind: 'damaged' }
}

/** The checksum that a record has at its end. 0 without a record, or without a checksum. */
export function writtenSumOf(text = ''): number {
  let sum = 0
  for (let index = 0; index < sumLength; index += 1) {
    const digit = digits.indexOf(text.charAt(text.length - sumLength + index))
    if (digit < 0 || text.length < sumLength) return 0
    sum |= digit << (2 * index)
  }
  return sum
}

/** What the records of a store hold. */
export interface Content {
  readonly values: Map<string, unknown>
  /** The XOR of the checksums of the sound records. */
  readonly total: number
  /** The names of the records without a checksum. */
  readonly unchecked: readonly string[]
  /** The names of the records that are left out, as their bytes. */
  readonly damaged: readonly Buffer[]
  /** Whether a record is missing, or an older one has taken its place. */
  readonly isIncomplete: boolean
}

export function contentOf(records: Iterable<readonly [name: Buffer, text: string]>): Content {
  const values = new Map<string, unknown>()
  const unchecked: string[] = []
  const damaged: Buffer[] = []
  let total = 0

  for (const [bytes, text] of records) {
    const name = bytes.toString()
    const record = unsealed(name, text)
    if (record.kind === 'damaged') {
      damaged.push(bytes)
      continue
    }
    values.set(name, record.value)
    if (record.kind === 'unchecked') unchecked.push(name)
    else if (name !== totalName) total ^= record.sum
  }

  // An earlier release that has used the store meanwhile did not keep the total.
  const isIncomplete = unchecked.length === 0 && total !== (values.get(totalName) ?? 0)
  values.delete(totalName)
  return { values, total, unchecked, damaged, isIncomplete }
}

const sumOf = (name: string, json: string): number =>
  Number.parseInt(hash('sha1', `${name}\0${json}`, 'hex').slice(0, 8), 16) | 0

function parsed(json: string): unknown {
  try {
    return JSON.parse(json)
  } catch {
    return undefined
  }
}
