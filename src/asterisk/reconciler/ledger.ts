/**
 * The ledger records what the node knows about each key in its Asterisk: the last reported value,
 * and the values that were sent but not acknowledged. A journal persists it across node restarts.
 */
import type { Log } from '../../cluster/environment.ts'
import type { Journal } from '../storage/journal.ts'

export interface KeyRecord<Value extends string = string> {
  /** The value that Asterisk last reported for the key. */
  readonly observed?: Value | undefined
  /**
   * Values whose report by Asterisk must not be treated as a new change, oldest first. Most of them
   * were sent by this node, and Asterisk may still echo them back.
   */
  readonly unacknowledged: readonly Value[]
  /**
   * Recent values of an AstDB key. If Asterisk crashes before it has written AstDB to disk, the key
   * may revert to any of them.
   */
  readonly unsaved?: readonly Value[] | undefined
  /**
   * Timestamp of the cluster's newest entry when Asterisk last agreed with the cluster. Any later
   * change in Asterisk must be newer than this, even if the node does not know its exact time.
   */
  readonly syncedTime?: number | undefined
}

/**
 * The on-disk form of a `KeyRecord`. Older releases read these field names, so do not rename them.
 */
interface StoredRecord<Value> {
  readonly held: Value | undefined
  readonly told: readonly Value[]
  readonly unsaved: readonly Value[] | undefined
  readonly time: number | undefined
}

const emptyRecord: KeyRecord<never> = { unacknowledged: [] }

export class Ledger<Value extends string = string> {
  readonly #records = new Map<string, KeyRecord<Value>>()

  constructor(
    private readonly journal: Journal,
    private readonly isPersistent: (key: string) => boolean = () => true,
  ) {}

  /**
   * Loads the records from the journal, which must already be loaded. A damaged record is skipped,
   * as if Asterisk had never reported that key.
   */
  restore(log: Log): void {
    for (const [key, json] of this.journal.entries()) {
      try {
        this.#records.set(key, decodeRecord(json))
      } catch (error) {
        if (!(error instanceof SyntaxError)) throw error
        log.debug(`asterisk: the saved record of ${key} is damaged: ${error.message}`)
      }
    }
  }

  keys(): string[] {
    return [...this.#records.keys()]
  }

  get(key: string): KeyRecord<Value> {
    return this.#records.get(key) ?? emptyRecord
  }

  update(key: string, change: Partial<KeyRecord<Value>>): void {
    const record = { ...this.get(key), ...change }
    if (isEmptyRecord(record)) {
      this.#records.delete(key)
      this.journal.delete(key)
      return
    }

    this.#records.set(key, record)
    if (this.isPersistent(key)) this.journal.set(key, encodeRecord(record))
    else this.journal.delete(key)
  }

  /**
   * Records that Asterisk may report `value` back, so that the report is not mistaken for a change.
   * Returns the key's new list of expected values, to be passed to `acknowledge` later.
   */
  expectEcho(key: string, value: Value): readonly Value[] {
    const otherValues = this.get(key).unacknowledged.filter(
      (pendingValue) => pendingValue !== value,
    )
    const unacknowledged = [...otherValues, value]
    this.update(key, { unacknowledged })
    return unacknowledged
  }

  /**
   * Stops expecting Asterisk to echo earlier values of a key. `expected` is the list that
   * `expectEcho` returned. If the key's list has changed since, nothing is cleared and the result
   * is false.
   */
  acknowledge(key: string, expected: readonly Value[]): boolean {
    if (this.get(key).unacknowledged !== expected) return false
    this.update(key, { unacknowledged: [] })
    return true
  }
}

const isEmptyRecord = ({ observed, unacknowledged, syncedTime }: KeyRecord): boolean =>
  observed === undefined && unacknowledged.length === 0 && syncedTime === undefined

function encodeRecord({ observed, unacknowledged, unsaved, syncedTime }: KeyRecord): string {
  const stored = { told: unacknowledged, held: observed, unsaved, time: syncedTime }
  return JSON.stringify(stored satisfies StoredRecord<string>)
}

function decodeRecord<Value extends string>(json: string): KeyRecord<Value> {
  const { held, told, unsaved, time } = (JSON.parse(json) ?? {}) as StoredRecord<Value>
  if (!Array.isArray(told)) throw new SyntaxError('a field is missing')
  return { observed: held, unacknowledged: told, unsaved, syncedTime: time }
}
