/** Checksums of the cluster state of one channel, by which two nodes compare what they show. */
import { checksumOf } from './checksum.ts'
import { canonicalText } from './value.ts'

/** The keys are spread over this many checksums, which tells where to look for a difference. */
const slotCount = 256

export const slotOf = (key: string): number => checksumOf(key) % slotCount

export class StateDigest {
  /** Each one is the XOR of the checksums of its keys with their values. */
  readonly sums: Uint32Array = new Uint32Array(slotCount)

  onChange(key: string, before: unknown, after: unknown): void {
    const ofKey = checksumOf(key)
    this.sums[ofKey % slotCount]! ^= sumOf(ofKey, before) ^ sumOf(ofKey, after)
  }
}

/** The value of a key as two nodes compare it. */
export const comparableText = (value: unknown): string =>
  typeof value === 'object' ? canonicalText(value) : String(value)

function sumOf(ofKey: number, value: unknown): number {
  if (value === undefined) return 0
  // The product mixes both, or two keys could exchange their values unnoticed.
  return Math.imul(ofKey ^ (ofKey >>> 15) ^ checksumOf(comparableText(value)), 0x2c1b3c6d)
}
