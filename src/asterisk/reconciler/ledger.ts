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
   * Values that Asterisk may still report even though no phone or program has just set them,
   * usually as echoes of what the node sent. Oldest first.
   */
  readonly unacknowledged: readonly Value[]
  /** Recent values of an AstDB key, any of which may return if Asterisk crashes before flushing. */
  readonly unsaved?: readonly Value[] | undefined
  /**
   * Timestamp of the cluster's newest entry at the last moment when Asterisk agreed with the
   * cluster. A change that is discovered late is dated after this time.
   */
  readonly syncedTime?: number | undefined
}

/**
 * The on-disk form of a `KeyRecord`. All releases read these field names, so do not rename them.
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
   * so the next report of its key is treated as a value of unknown age.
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
   * Records that Asterisk may echo `value`. Returns the key's new list of unacknowledged values, to
   * be passed to `acknowledge` later.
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
   * Clears a key's unacknowledged values, unless the list has changed since `expectEcho` returned
   * it as `expected`. Returns whether the values were cleared.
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
