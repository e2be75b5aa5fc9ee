/**
 * The ledger records what the node knows about each device, mailbox or AstDB key in the local
 * Asterisk: the value that Asterisk last reported, and the values that the node has sent but
 * Asterisk has not acknowledged, and may still echo (see `report.ts`). The records are persisted in
 * a journal, so they survive a restart of the node, unless `isPersistent` excludes the key.
 */
import type { Log } from '../../../engine/basics/log.ts'
import type { Journal } from '../storage/journal.ts'

export interface KeyRecord<Value extends string = string> {
  /** The value that Asterisk last reported for the key. */
  readonly observed?: Value | undefined
  /**
   * Values that Asterisk may still report without anyone having changed the key, oldest first. Most
   * are values that this node sent, and that Asterisk may echo.
   */
  readonly unacknowledged: readonly Value[]
  /**
   * Recent values of an AstDB key. If Asterisk crashes before it has written AstDB to disk, the key
   * may revert to any of them.
   */
  readonly unsaved?: readonly Value[] | undefined
  /**
   * The timestamp that the cluster's newest entry for the key had when Asterisk was last in sync
   * with the cluster. If the node later finds a change in Asterisk and does not know its exact
   * time, the change is dated after this timestamp.
   */
  readonly syncedTime?: number | undefined
  /**
   * Set from when the node lights or deletes a mailbox, until Asterisk has counts without new
   * messages, or reports its own. The cluster does not list deleted mailboxes, so nothing else
   * would turn the lamp off after a catch-up or a restart.
   */
  readonly mayBeLit?: true | undefined
  /**
   * The counts that another server has reported since Asterisk last reported this mailbox. If the
   * servers share their voicemail storage, these counts are right, and `observed` is out of date.
   */
  readonly newer?: Value | undefined
}

/**
 * The on-disk form of a `KeyRecord`. Older releases read these field names, so do not rename them.
 */
interface StoredRecord<Value> {
  readonly held: Value | undefined
  readonly told: readonly Value[]
  readonly unsaved: readonly Value[] | undefined
  readonly time: number | undefined
  readonly lit: true | undefined
  readonly newer: Value | undefined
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
   * Records that Asterisk may echo `value`, so that the report is not mistaken for a change.
   * Returns the key's updated list of expected echoes, to be passed to `acknowledge` later.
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
   * Clears the list of values that Asterisk may still echo for a key. `expected` is the list that
   * `expectEcho` returned. If the list has changed since then, for example because another value
   * was sent, nothing is cleared and the result is false.
   */
  acknowledge(key: string, expected: readonly Value[]): boolean {
    if (this.get(key).unacknowledged !== expected) return false
    this.update(key, { unacknowledged: [] })
    return true
  }
}

const isEmptyRecord = ({ observed, unacknowledged, syncedTime, mayBeLit }: KeyRecord): boolean =>
  observed === undefined && unacknowledged.length === 0 && syncedTime === undefined && !mayBeLit

function encodeRecord(record: KeyRecord): string {
  const { observed, unacknowledged, unsaved, syncedTime, mayBeLit, newer } = record
  const stored = { told: unacknowledged, held: observed, unsaved, time: syncedTime, lit: mayBeLit }
  return JSON.stringify({ ...stored, newer } satisfies StoredRecord<string>)
}

function decodeRecord<Value extends string>(json: string): KeyRecord<Value> {
  const { held, told, unsaved, time, lit, newer } = (JSON.parse(json) ?? {}) as StoredRecord<Value>
  if (!Array.isArray(told)) throw new SyntaxError('a field is missing')
  return { observed: held, unacknowledged: told, unsaved, syncedTime: time, mayBeLit: lit, newer }
}
