/**
 * Applies the check and the reducer of a channel to what other nodes publish, and lists what these
 * refuse. Both can throw for a value that their author did not expect. Then this one value is left
 * out, and everything else goes on.
 */
import { reducerOf, type AnyChannel, type KeyProblem } from './channel.ts'
import type { EntityId } from './entity-id.ts'
import { messageOf } from './error.ts'
import { isNonEmpty, latestReducer, newestOf, type Entries, type Entry } from './reducer.ts'
import { valueErrorMessage } from './value.ts'

/** A value of another node that does not count here, and why. */
export interface RejectedValue {
  readonly key: string
  readonly entity: EntityId
  readonly reason: string
}

export class RejectedValues {
  readonly #rejectedByValidator = new Map<string, RejectedValue>()
  /** By key, the winners of lasting keys for which a function of the channel throws. */
  readonly #rejectedWinners = new Map<string, RejectedValue>()
  readonly #rejectedByReducer = new Map<string, readonly RejectedValue[]>()

  constructor(readonly channel: AnyChannel) {}

  *all(): Generator<RejectedValue> {
    yield* this.#rejectedByValidator.values()
    yield* this.#rejectedWinners.values()
    for (const rejections of this.#rejectedByReducer.values()) yield* rejections
  }

  /** Whether the check accepts the value of an entity. It is undefined when the entity has none. */
  validateValue(key: string, entity: EntityId, value: unknown): boolean {
    const reason = value === undefined ? undefined : valueErrorMessage(this.channel, value)
    this.#recordValidation(key, entity, reason)
    return value !== undefined && reason === undefined
  }

  /** Call it when an entity has a new entry of an invalid key, or has none any more. */
  rejectEntry(key: string, entity: EntityId, entry: Entry | undefined, error: KeyProblem): void {
    if (error.wasThrown) this.#recordValidation(key, entity, entry && error.reason)
  }

  /** Call it when the register of an invalid key has a new winner, or has none any more. */
  rejectWinner(key: string, winner: Entry | undefined, { reason, wasThrown }: KeyProblem): void {
    if (winner === undefined) this.#rejectedWinners.delete(key)
    else if (wasThrown) this.#rejectedWinners.set(key, { key, entity: winner.entity, reason })
  }

  /**
   * Combines the entries that count for a key. Undefined without any. If the reducer throws, the
   * entries for which it throws also when they are alone are left out.
   */
  reduce(key: string, entries: readonly Entry[]): unknown {
    if (this.#rejectedByReducer.size > 0) this.#rejectedByReducer.delete(key)
    if (!isNonEmpty(entries)) return undefined
    try {
      return reducerOf(this.channel, key).reduce(entries)
    } catch (error) {
      return this.#reduceUsable(key, entries, messageOf(error))
    }
  }

  /**
   * Of different values with the same time, the one that counts. If the reducer cannot tell, that
   * of the highest entity ID.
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

  #reduceUsable(key: string, entries: readonly Entry[], errorMessage: string): unknown {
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
  /** The message of what was thrown. */
  readonly error?: string
}

function tryCall(call: () => unknown): CallResult {
  try {
    return { result: call() }
  } catch (error) {
    return { error: messageOf(error) }
  }
}
