/**
 * Hashes everything that the bridges of a simulated history send to Asterisk, write to the cluster
 * and save to disk, with timestamps. A pure refactoring of the bridge leaves the hash unchanged.
 */
import { createHash } from 'node:crypto'

/**
 * Matches the random IDs that differ between runs: SIP UUIDs, dialplan request IDs and marker
 * numbers.
 */
const randomId =
  /[\da-f]{8}(?:-?[\da-f]{4}){3}-?[\da-f]{12}|(?<=lampfield-mark(?:-|@default","old":))[1-9]\d*/g

/**
 * Matches the JSON record in a journal line. Its fields are sorted before hashing, as their order
 * is irrelevant.
 */
const journalRecord = /(?<=\t)\{.*\}/g

export class BridgeFingerprint {
  readonly #hash = createHash('sha1')
  /** Maps each random ID to a sequence number, in order of first appearance. */
  readonly #ids = new Map<string, number>()

  /** Adds a side effect to the hash, and returns the normalised line that was hashed. */
  add(effect: string): string {
    const line = effect
      .replaceAll(randomId, (id) => `#${this.#numberOf(id)}`)
      .replaceAll(journalRecord, withSortedFields)
      // Drop the Content-Length header, which varies with the number of digits in a random marker.
      .replace(/content-length: \d+/, '')
      .replaceAll(/\s+/g, ' ')
    this.#hash.update(`${line}\n`)
    return line
  }

  digest(): string {
    return this.#hash.digest('hex').slice(0, 16)
  }

  #numberOf(id: string): number {
    const number = this.#ids.get(id) ?? this.#ids.size
    this.#ids.set(id, number)
    return number
  }
}

function withSortedFields(json: string): string {
  const record = JSON.parse(json) as object
  return JSON.stringify(record, Object.keys(record).sort())
}
