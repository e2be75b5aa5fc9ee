/**
 * A hash of all that the bridges of a history send to Asterisk, write to the cluster and save, with
 * the times. A change that only restructures the bridge keeps it.
 */
import { createHash } from 'node:crypto'

/** UUIDs of SIP, IDs of dialplan requests, and the numbers of markers. */
const randomId =
  /[\da-f]{8}(?:-?[\da-f]{4}){3}-?[\da-f]{12}|(?<=lampfield-mark(?:-|@default","old":))[1-9]\d*/g

/** A record in a line of a journal. The order of its fields has no meaning. */
const journalRecord = /(?<=\t)\{.*\}/g

export class BridgeFingerprint {
  readonly #hash = createHash('sha1')
  /** Numbers the random IDs in the order in which they first appear. */
  readonly #ids = new Map<string, number>()

  /** Returns the line that is hashed for this effect. */
  add(effect: string): string {
    const line = effect
      .replaceAll(randomId, (id) => `#${this.#numberOf(id)}`)
      .replaceAll(journalRecord, withSortedFields)
      // The length depends on the digits of a marker.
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
