/** Checksums of the cluster state of one channel, by which two nodes compare what they show. */
import { checksumOf } from './checksum.ts'
import { canonicalJson } from './value.ts'

/** The keys are spread over this many checksums, which tells where to look for a difference. */
const slotCount = 256

export const digestSlotOf = (key: string): number => checksumOf(key) % slotCount

export class StateDigest {
  /** Each one is the XOR of the checksums of its keys with their values. */
  readonly checksums: Uint32Array = new Uint32Array(slotCount)

  onChange(key: string, before: unknown, after: unknown): void {
    const keyChecksum = checksumOf(key)
    this.checksums[keyChecksum % slotCount]! ^=
      entryChecksumOf(keyChecksum, before) ^ entryChecksumOf(keyChecksum, after)
  }
}

/** The value of a key as two nodes compare it. */
export const toComparableString = (value: unknown): string =>
  typeof value === 'object' ? canonicalJson(value) : String(value)

function entryChecksumOf(keyChecksum: number, value: unknown): number {
  if (value === undefined) return 0
  // The product mixes both, or two keys could exchange their values unnoticed.
  return Math.imul(
    keyChecksum ^ (keyChecksum >>> 15) ^ checksumOf(toComparableString(value)),
    0x2c1b3c6d,
  )
}
