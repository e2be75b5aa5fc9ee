/**
 * Runs a channel's validator and reducer on the values that nodes publish, and records the values
 * that are rejected. The validator and the reducer can be application code, and may throw on
 * unexpected input. In that case the offending values are left out, and replication continues.
 */
import { isLasting, reducerOf, type AnyChannel, type KeyProblem } from './channel.ts'
import type { EntityId } from './entity-id.ts'
import { messageOf } from './error.ts'
import { isNonEmpty, latestReducer, newestOf, type Entries, type Entry } from './reducer.ts'
import { valueErrorMessage } from './value.ts'

/** A value from another node that this node ignores, with the reason. */
export interface RejectedValue {
  readonly key: string
  readonly entity: EntityId
  readonly reason: string
}

interface RejectedEntry extends RejectedValue {
  /** Whether the key is valid and lasting, so that only its newest value matters. */
  readonly isLastingValue: boolean
}

export class RejectedValues {
  readonly #rejectedByValidator = new Map<string, RejectedEntry>()
  /**
   * The rejections of lasting keys. A key is listed if this node ignores the key's newest value
   * because one of the application's channel callbacks throws for the key.
   */
  readonly #rejectedWinners = new Map<string, RejectedValue>()
  readonly #rejectedByReducer = new Map<string, readonly RejectedValue[]>()
  readonly #hiddenKeys = new Map<string, string>()

  constructor(readonly channel: AnyChannel) {}

  /**
   * The lasting keys that have no value because the validator rejects their stored one, each with
   * the reason. Unlike the rejections in `all`, these outlive the server that wrote the value.
   */
  get hiddenKeys(): ReadonlyMap<string, string> {
    return this.#hiddenKeys
  }

  /**
   * Updates `hiddenKeys`. `unusedValue` is the stored value of a lasting key that has no winning
   * version, and is undefined for any other key.
   */
  recordUnusedValue(key: string, unusedValue: unknown): void {
    const reason =
      unusedValue === undefined ? undefined : valueErrorMessage(this.channel, unusedValue)
    if (reason === undefined) this.#hiddenKeys.delete(key)
    else this.#hiddenKeys.set(key, reason)
  }

  *all(): Generator<RejectedValue> {
    for (const rejection of this.#rejectedByValidator.values()) {
      // A server still publishes its entry for a lasting key after another server has replaced it.
      const isReplaced = rejection.isLastingValue && !this.#hiddenKeys.has(rejection.key)
      if (!isReplaced) yield rejection
    }
    yield* this.#rejectedWinners.values()
    for (const rejections of this.#rejectedByReducer.values()) yield* rejections
  }

  /**
   * Runs the channel's validator on a server's value, records any rejection, and returns whether
   * the value is valid. Pass `undefined` if the server no longer has a value, which clears an
   * earlier rejection of that server's value.
   */
  validateValue(key: string, entity: EntityId, value: unknown): boolean {
    const reason = value === undefined ? undefined : valueErrorMessage(this.channel, value)
    const isLastingValue = reason !== undefined && isLasting(this.channel, key)
    this.#recordValidation(key, entity, reason, isLastingValue)
    return value !== undefined && reason === undefined
  }

  /**
   * Records that a server's entry is ignored because its key is invalid, or clears that record if
   * `entry` is undefined. Does nothing unless the cause is an exception from one of the
   * application's channel callbacks.
   */
  rejectEntry(key: string, entity: EntityId, entry: Entry | undefined, problem: KeyProblem): void {
    if (problem.isFromException) this.#recordValidation(key, entity, entry && problem.reason)
  }

  /**
   * Records that the newest value of a lasting key is ignored because the key is invalid. The
   * rejection is only recorded if the cause is an exception from one of the application's channel
   * callbacks. An undefined `winner` clears the record.
   */
  rejectWinner(
    key: string,
    winner: Entry | undefined,
    { reason, isFromException }: KeyProblem,
  ): void {
    if (winner === undefined) this.#rejectedWinners.delete(key)
    else if (isFromException) this.#rejectedWinners.set(key, { key, entity: winner.entity, reason })
  }

  /**
   * Applies the reducer to a key's entries, or returns undefined if there are no entries. If the
   * reducer throws, each entry is tried alone. The entries that cause an exception are rejected,
   * and the remaining entries are reduced again. If that throws too, all entries are rejected.
   */
  reduce(key: string, entries: readonly Entry[]): unknown {
    if (this.#rejectedByReducer.size > 0) this.#rejectedByReducer.delete(key)
    if (!isNonEmpty(entries)) return undefined
    try {
      return reducerOf(this.channel, key).reduce(entries)
    } catch (error) {
      return this.#reduceWithoutFailingEntries(key, entries, messageOf(error))
    }
  }

  /**
   * Picks the winner among different values with the same timestamp. If the reducer cannot decide
   * or throws, the entry with the highest entity ID wins.
   */
  breakTie<TEntry extends Entry>(key: string, tied: readonly TEntry[]): TEntry {
    const { result } = tryCall(() => newestOf(reducerOf(this.channel, key), tied))
    return (result as TEntry | undefined) ?? newestOf(latestReducer(), tied)
  }

  #recordValidation(
    key: string,
    entity: EntityId,
    reason: string | undefined,
    isLastingValue = false,
  ): void {
    if (reason !== undefined) {
      this.#rejectedByValidator.set(`${entity} ${key}`, { key, entity, reason, isLastingValue })
    } else if (this.#rejectedByValidator.size > 0) {
      this.#rejectedByValidator.delete(`${entity} ${key}`)
    }
  }

  #reduceWithoutFailingEntries(
    key: string,
    entries: readonly Entry[],
    errorMessage: string,
  ): unknown {
    const reduce = (subset: Entries<unknown>): CallResult =>
      tryCall(() => reducerOf(this.channel, key).reduce(subset))
    const usable = entries.filter((entry) => reduce([entry]).error === undefined)
    const usableResult = isNonEmpty(usable) ? reduce(usable) : {}
    const rejected =
      usableResult.error === undefined
        ? entries.filter((entry) => !usable.includes(entry))
        : entries
    const reason = `its reducer throws "${errorMessage}"`
    this.#rejectedByReducer.set(
      key,
      rejected.map(({ entity }) => ({ key, entity, reason })),
    )
    return usableResult.result
  }
}

interface CallResult {
  readonly result?: unknown
  readonly error?: string
}

function tryCall(call: () => unknown): CallResult {
  try {
    return { result: call() }
  } catch (error) {
    return { error: messageOf(error) }
  }
}
