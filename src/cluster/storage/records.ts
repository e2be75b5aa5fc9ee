/**
 * The checksums of the store. `classic-level` never verifies those of its tables, so one changed
 * bit would become a wrong value, and spread to all servers.
 *
 * A record is JSON, followed by the checksum of its name and text. The checksum is written in the
 * four characters that JSON takes for white space, so earlier releases read the record as before.
 * One more record has the XOR of all checksums, which shows when a whole record is lost.
 */
import { hash } from 'node:crypto'

export const totalChecksumKey = 'checksum'

const whitespaceDigits = ' \t\n\r'
const checksumLength = 16

export function encodeRecord(name: string, value: unknown): string {
  const json = JSON.stringify(value)
  const checksum = computeChecksum(name, json)

  let text = json
  for (let index = 0; index < checksumLength; index += 1) {
    text += whitespaceDigits.charAt((checksum >>> (2 * index)) & 3)
  }
  return text
}

type DecodedRecord =
  | { readonly kind: 'sound'; readonly value: unknown; readonly checksum: number }
  /** A release up to 0.5 wrote it. */
  | { readonly kind: 'unchecked'; readonly value: unknown }
  | { readonly kind: 'damaged' }

function decodeRecord(name: string, text: string): DecodedRecord {
  const json = text.trimEnd()
  const value = tryParseJson(json)
  if (value === undefined) return { kind: 'damaged' }
  if (json === text) return { kind: 'unchecked', value }

  const checksum = storedChecksumOf(text)
  const isValid =
    text.length === json.length + checksumLength && checksum === computeChecksum(name, json)
  return isValid ? { kind: 'sound', value, checksum } : { kind: 'damaged' }
}

/** The checksum that a record has at its end. 0 without a record, or without a checksum. */
export function storedChecksumOf(text = ''): number {
  let checksum = 0
  for (let index = 0; index < checksumLength; index += 1) {
    const digit = whitespaceDigits.indexOf(text.charAt(text.length - checksumLength + index))
    if (digit < 0 || text.length < checksumLength) return 0
    checksum |= digit << (2 * index)
  }
  return checksum
}

/** What the records of a store hold. */
export interface StoreContent {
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

export function decodeStoreContent(
  records: Iterable<readonly [name: Buffer, text: string]>,
): StoreContent {
  const values = new Map<string, unknown>()
  const unchecked: string[] = []
  const damaged: Buffer[] = []
  let total = 0

  for (const [nameBytes, text] of records) {
    const name = nameBytes.toString()
    const record = decodeRecord(name, text)
    if (record.kind === 'damaged') {
      damaged.push(nameBytes)
      continue
    }
    values.set(name, record.value)
    if (record.kind === 'unchecked') unchecked.push(name)
    else if (name !== totalChecksumKey) total ^= record.checksum
  }

  // An earlier release that has used the store meanwhile did not keep the total.
  const isIncomplete = unchecked.length === 0 && total !== (values.get(totalChecksumKey) ?? 0)
  values.delete(totalChecksumKey)
  return { values, total, unchecked, damaged, isIncomplete }
}

const computeChecksum = (name: string, json: string): number =>
  Number.parseInt(hash('sha1', `${name}\0${json}`, 'hex').slice(0, 8), 16) | 0

function tryParseJson(json: string): unknown {
  try {
    return JSON.parse(json)
  } catch {
    return undefined
  }
}
