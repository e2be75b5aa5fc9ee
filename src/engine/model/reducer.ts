/** The `Reducer` interface and the built-in reducers. */
import type { EntityId } from './entity-id.ts'

/** The value that one node publishes for a key. */
export interface Entry<Value = unknown> {
  readonly entity: EntityId
  readonly value: Value
  /**
   * The timestamp of the write, in milliseconds since 1970. By default, later than all of the key's
   * entries that the writer had seen.
   */
  readonly time: number
}

/**
 * The input of a reducer: one or more entries, each from a different server, sorted by entity ID.
 */
export type Entries<Value> = readonly [Entry<Value>, ...Entry<Value>[]]

export const isNonEmpty = <Value>(entries: readonly Entry<Value>[]): entries is Entries<Value> =>
  entries.length > 0

/**
 * Combines the entries that all live nodes publish for a key into the key's cluster state. Every
 * node runs the reducer independently and must get the same result, so `reduce` must be a pure
 * function that returns plain data.
 */
export interface Reducer<Value, Summary = Value> {
  /**
   * The display name of the reducer. Unless the channel sets `rule`, `Node.check` reports nodes
   * whose reducer has another name.
   */
  readonly name: string
  /** Computes the cluster state of a key from its entries. */
  reduce(entries: Entries<Value>): Summary
  // An optional method cannot accept `undefined`, and a plain function type would stop a
  // `Reducer<number>` from being a `Reducer<unknown>`. So these properties have the types of methods.
  /** Returns one sentence that explains the result, for `Node.explain`. */
  explain?: { method(entries: Entries<Value>): string }['method'] | undefined
  /**
   * Breaks the tie between two values of a last-writer-wins (`lasting`) key with the same
   * timestamp. Return a positive number if `a` wins, and a negative one if `b` does. Default: the
   * higher entity ID wins.
   */
  compare?: { method(a: Value, b: Value): number }['method'] | undefined
  /**
   * @internal For a result that equals none of the entries, returns the value of the entries that
   * count as its cause.
   */
  causeOf?: { method(result: Summary): Value | undefined }['method'] | undefined
}

/**
 * Returns whether entry `a` wins against entry `b` under last-writer-wins. The later timestamp
 * wins, and ties are broken by the reducer's `compare`, then the entity ID, then the value's JSON.
 */
function isNewer<Value>(
  { compare }: Reducer<Value, any>,
  a: Entry<Value>,
  b: Entry<Value>,
): boolean {
  if (a.time !== b.time) return a.time > b.time

  const order = compare?.(a.value, b.value) ?? 0
  if (order !== 0) return order > 0
  if (a.entity !== b.entity) return a.entity > b.entity
  return JSON.stringify(a.value) > JSON.stringify(b.value)
}

export const newestOf = <TEntry extends Entry<any>>(
  reducer: Reducer<any, any>,
  entries: readonly TEntry[],
): TEntry => entries.reduce((a, b) => (isNewer(reducer, a, b) ? a : b))

/**
 * Returns a last-writer-wins reducer, which picks the newest entry from any node. This is the
 * default reducer of `defineChannel`.
 *
 * @example
 * ```ts
 * import { defineChannel, latestReducer } from 'lampfield'
 *
 * const isText = (value: unknown): value is string => typeof value === 'string'
 * const notes = defineChannel({ name: 'notes', value: isText, reducer: latestReducer<string>() })
 * console.log(notes.name)
 * ```
 */
export function latestReducer(): LatestReducer
export function latestReducer<Value>(): Reducer<Value>
export function latestReducer(): LatestReducer {
  return sharedLatestReducer
}

/** All channels get the same object, so that a node can tell this reducer from a namesake. */
const sharedLatestReducer = createLatestReducer(() => 0) as LatestReducer

/** A last-writer-wins reducer that accepts values of any type, as returned by `latestReducer()`. */
export interface LatestReducer {
  readonly name: string
  reduce<Value>(entries: Entries<Value>): Value
  explain(entries: Entries<unknown>): string
}

/** Creates a last-writer-wins reducer that breaks a tie of timestamps with `compare`. */
export function createLatestReducer<Value>(
  compare: (a: Value, b: Value) => number,
): Reducer<Value> {
  const newest = (entries: Entries<Value>): Entry<Value> =>
    entries.reduce((a, b) => ((a.time - b.time || compare(a.value, b.value)) > 0 ? a : b))
  return {
    name: 'latest',
    compare,
    reduce: (entries) => newest(entries).value,
    explain: (entries) =>
      entries.length === 1
        ? 'Only one server reports it.'
        : `The newest report wins: it is from ${newest(entries).entity}.`,
  }
}

/**
 * Computes the sum of all values. They are added in ascending order, because floating-point
 * addition depends on the order.
 */
export const sumReducer: Reducer<number> = {
  name: 'sum',
  reduce: (entries) =>
    valuesOf(entries)
      .sort((a, b) => a - b)
      .reduce((sum, value) => sum + value, 0),
}

/**
 * Merges the arrays that the servers publish into one array without duplicates. Items are compared
 * by their JSON.
 */
export const unionReducer: {
  readonly name: string
  reduce<Item>(entries: Entries<readonly Item[]>): Item[]
} = {
  name: 'union',
  reduce: (entries) => [
    ...new Map(
      entries.flatMap(({ value }) => value.map((item) => [JSON.stringify(item), item])),
    ).values(),
  ],
}

/** Picks the largest value. */
export const maxReducer: Reducer<number> = {
  name: 'max',
  reduce: (entries) => Math.max(...valuesOf(entries)),
}

/** Picks the smallest value. */
export const minReducer: Reducer<number> = {
  name: 'min',
  reduce: (entries) => Math.min(...valuesOf(entries)),
}

/** The built-in reducers that are useless with a single entry. */
export const combiningReducers: ReadonlySet<object> = new Set([
  sumReducer,
  unionReducer,
  maxReducer,
  minReducer,
])

/**
 * Returns whether a value is a finite number. Use it as the `value` validator of a numeric channel.
 */
export const isFiniteNumber = (value: unknown): value is number => Number.isFinite(value)

export const valuesOf = <Value>(entries: Entries<Value>): Value[] =>
  entries.map(({ value }) => value)
