/**
 * Runs a channel's validator and reducer on values from other nodes, and records the values that
 * they reject. Both are application code and may throw on unexpected input. In that case only the
 * offending value is left out, and replication continues.
 */
import { reducerOf, type AnyChannel, type KeyProblem } from './channel.ts'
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

/**
 * Guards the calls to one channel's validator and reducer, and lists the values that are currently
 * rejected.
 */
export class RejectedValues {
  readonly #rejectedByValidator = new Map<string, RejectedValue>()
  /**
   * The newest value of each lasting (last-writer-wins) key that this node ignores because one of
   * the application's channel callbacks throws for that key.
   */
  readonly #rejectedWinners = new Map<string, RejectedValue>()
  readonly #rejectedByReducer = new Map<string, readonly RejectedValue[]>()

  constructor(readonly channel: AnyChannel) {}

  *all(): Generator<RejectedValue> {
    yield* this.#rejectedByValidator.values()
    yield* this.#rejectedWinners.values()
    for (const rejections of this.#rejectedByReducer.values()) yield* rejections
  }

  /**
   * Runs the channel's validator on a server's value, records any rejection, and returns whether
   * the value is valid. Pass `undefined` if the server no longer has a value, which clears its
   * earlier rejection.
   */
  validateValue(key: string, entity: EntityId, value: unknown): boolean {
    const reason = value === undefined ? undefined : valueErrorMessage(this.channel, value)
    this.#recordValidation(key, entity, reason)
    return value !== undefined && reason === undefined
  }

  /**
   * Called when a server publishes an entry under an invalid key. Records the rejection, or clears
   * it if `entry` is undefined. It is only recorded if the key is invalid because one of the
   * application's channel callbacks threw.
   */
  rejectEntry(key: string, entity: EntityId, entry: Entry | undefined, problem: KeyProblem): void {
    if (problem.isFromException) this.#recordValidation(key, entity, entry && problem.reason)
  }

  /**
   * Like `rejectEntry`, but for the newest value (`winner`) of a last-writer-wins key that is
   * invalid. Records the rejection if one of the application's channel callbacks threw for the key,
   * and clears it if `winner` is undefined.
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
   * Applies the reducer to a key's entries, and returns undefined if there are none. If the reducer
   * throws, it is run again without the entries that make it throw on their own.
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

  #recordValidation(key: string, entity: EntityId, reason: string | undefined): void {
    if (reason !== undefined) {
      this.#rejectedByValidator.set(`${entity} ${key}`, { key, entity, reason })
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
