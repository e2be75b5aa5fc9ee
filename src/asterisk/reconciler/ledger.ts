/** What a node knows of each key in its Asterisk. It survives a restart of the node. */
import type { Log } from '../../cluster/environment.ts'
import type { Journal } from '../storage/journal.ts'

export interface KeyRecord<Value extends string = string> {
  /** The value of the last report. */
  readonly observed?: Value | undefined
  /**
   * Values that Asterisk can still report although no phone or program sets them, mostly because
   * the node has sent them. The newest is last.
   */
  readonly unacknowledged: readonly Value[]
  /** The recent values of an AstDB key, to which a crash of Asterisk can revert it. */
  readonly unsaved?: readonly Value[] | undefined
  /** The time of the cluster's newest entry when Asterisk last agreed with it. */
  readonly syncedTime?: number | undefined
}

/** A record in the journal. All releases read and write these field names. */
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

  /** Reads the loaded journal. The first report of a key with a damaged record has unknown age. */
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

  /** Records a value as unacknowledged. Returns the list to pass to `acknowledge`. */
  expectEcho(key: string, value: Value): readonly Value[] {
    const otherValues = this.get(key).unacknowledged.filter(
      (pendingValue) => pendingValue !== value,
    )
    const unacknowledged = [...otherValues, value]
    this.update(key, { unacknowledged })
    return unacknowledged
  }

  /** Clears the unacknowledged values, unless they have changed since. Returns whether it did. */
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
