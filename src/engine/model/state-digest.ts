/**
 * Checksums of the cluster state of one channel. A consistency check compares the checksums of two
 * nodes, to verify that both have computed the same values.
 */
import { checksumOf } from './checksum.ts'
import { canonicalJson } from './value.ts'

/**
 * Keys are hashed into this many slots, each with its own checksum. When two nodes disagree, the
 * mismatching checksum narrows the difference down to the keys in one slot.
 */
const slotCount = 256

export const digestSlotOf = (key: string): number => checksumOf(key) % slotCount

export class StateDigest {
  /** One checksum per slot: the XOR of the checksums of all key-value pairs in that slot. */
  readonly checksums: Uint32Array = new Uint32Array(slotCount)

  onChange(key: string, before: unknown, after: unknown): void {
    const keyChecksum = checksumOf(key)
    this.checksums[keyChecksum % slotCount]! ^=
      entryChecksumOf(keyChecksum, before) ^ entryChecksumOf(keyChecksum, after)
  }
}

/** Converts a value to a canonical string, so that equal values compare equal across nodes. */
export const toComparableString = (value: unknown): string =>
  typeof value === 'object' ? canonicalJson(value) : String(value)

function entryChecksumOf(keyChecksum: number, value: unknown): number {
  if (value === undefined) return 0
  // Multiply to mix the key and the value. With XOR alone, two keys could swap values without
  // changing the slot's checksum.
  return Math.imul(
    keyChecksum ^ (keyChecksum >>> 15) ^ checksumOf(toComparableString(value)),
    0x2c1b3c6d,
  )
}
