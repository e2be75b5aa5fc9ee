/**
 * Applies the check and the reducer of a channel to what other nodes publish, and lists what these
 * refuse. Both can throw for a value that their author did not expect. Then this one value is left
 * out, and everything else goes on.
 */
import { reducerOf, type AnyChannel, type KeyError } from './channel.ts'
import type { EntityId } from './entity-id.ts'
import { messageOf } from './error.ts'
import { isSome, latestReducer, newestOf, type Entries, type Entry } from './reducer.ts'
import { refusalOf } from './value.ts'

/** A value of another node that does not count here, and why. */
export interface Refusal {
  readonly key: string
  readonly entity: EntityId
  readonly reason: string
}

export class Refusals {
  readonly #byCheck = new Map<string, Refusal>()
  /** By key, the winners of lasting keys for which a function of the channel throws. */
  readonly #ofWinners = new Map<string, Refusal>()
  readonly #byReducer = new Map<string, readonly Refusal[]>()

  constructor(readonly channel: AnyChannel) {}

  *all(): Generator<Refusal> {
    yield* this.#byCheck.values()
    yield* this.#ofWinners.values()
    for (const refusals of this.#byReducer.values()) yield* refusals
  }

  /** Whether the check accepts the value of an entity. It is undefined when the entity has none. */
  accepts(key: string, entity: EntityId, value: unknown): boolean {
    const reason = value === undefined ? undefined : refusalOf(this.channel, value)
    this.#record(key, entity, reason)
    return value !== undefined && reason === undefined
  }

  /** Call it when an entity has a new entry of an invalid key, or has none any more. */
  refuseEntry(key: string, entity: EntityId, entry: Entry | undefined, error: KeyError): void {
    if (error.isThrown) this.#record(key, entity, entry && error.reason)
  }

  /** Call it when the register of an invalid key has a new winner, or has none any more. */
  refuseWinner(key: string, winner: Entry | undefined, { reason, isThrown }: KeyError): void {
    if (winner === undefined) this.#ofWinners.delete(key)
    else if (isThrown) this.#ofWinners.set(key, { key, entity: winner.entity, reason })
  }

  /**
   * Combines the entries that count for a key. Undefined without any. If the reducer throws, the
   * entries for which it throws also when they are alone are left out.
   */
  reduce(key: string, entries: readonly Entry[]): unknown {
    if (this.#byReducer.size > 0) this.#byReducer.delete(key)
    if (!isSome(entries)) return undefined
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
  choose<Tied extends Entry>(key: string, tied: readonly Tied[]): Tied {
    const { result } = attempt(() => newestOf(reducerOf(this.channel, key), tied))
    return (result as Tied | undefined) ?? newestOf(latestReducer(), tied)
  }

  #record(key: string, entity: EntityId, reason: string | undefined): void {
    if (reason !== undefined) this.#byCheck.set(`${entity} ${key}`, { key, entity, reason })
    else if (this.#byCheck.size > 0) this.#byCheck.delete(`${entity} ${key}`)
  }

  #reduceUsable(key: string, entries: readonly Entry[], error: string): unknown {
    const reduce = (some: Entries<unknown>): Attempt =>
      attempt(() => reducerOf(this.channel, key).reduce(some))
    const usable = entries.filter((entry) => reduce([entry]).error === undefined)
    const rest = isSome(usable) ? reduce(usable) : {}
    const refused =
      rest.error === undefined ? entries.filter((entry) => !usable.includes(entry)) : entries
    const reason = `its reducer throws "${error}"`
    this.#byReducer.set(
      key,
      refused.map(({ entity }) => ({ key, entity, reason })),
    )
    return rest.result
  }
}

interface Attempt {
  readonly result?: unknown
  /** The message of what was thrown. */
  readonly error?: string
}

function attempt(call: () => unknown): Attempt {
  try {
    return { result: call() }
  } catch (error) {
    return { error: messageOf(error) }
  }
}
