/** Reducers combine the entries of all live nodes for one key. These are the built-in ones. */
import { combineDeviceStates, type DeviceState } from './device-state.ts'
import type { EntityId } from './entity-id.ts'
import type { MailboxCounts } from './mailbox.ts'

/** The value that one node publishes for a key. */
export interface Entry<Value = unknown> {
  readonly entity: EntityId
  readonly value: Value
  /** Milliseconds since 1970. Later than the time of every entry that its node knew for the key. */
  readonly time: number
}

/** At least one entry, each from a different entity, sorted by entity ID. */
export type Entries<Value> = readonly [Entry<Value>, ...Entry<Value>[]]

export const isNonEmpty = <Value>(entries: readonly Entry<Value>[]): entries is Entries<Value> =>
  entries.length > 0

/**
 * Combines the entries of all live nodes for one key into its cluster state. `reduce` must be a
 * pure function of the entries: every node calls it for itself, and all must get the same result.
 * The result must be plain data.
 */
export interface Reducer<Value, Summary = Value> {
  /** The display name. `check` reports nodes whose channel has a reducer of another name. */
  readonly name: string
  reduce(entries: Entries<Value>): Summary
  /** One sentence that says why the result is what it is. */
  explain?(entries: Entries<Value>): string
  /**
   * For lasting keys: of two values that were set in the same millisecond, the larger one wins.
   * Default: that of the higher entity ID.
   */
  compare?(a: Value, b: Value): number
}

/** Whether a value of a lasting key wins against another one. */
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

/** Asterisk's aggregation of device states. */
export const deviceStateReducer: Reducer<DeviceState> = {
  name: 'asterisk',
  reduce: (entries) =>
    entries.length === 1 ? entries[0].value : combineDeviceStates(valuesOf(entries)),
  explain(entries) {
    const states = new Set(valuesOf(entries))
    const result = combineDeviceStates(states)
    if (entries.length === 1) return 'Only one server reports it.'
    if (states.size === 1) return `All ${entries.length} servers that report it say ${result}.`
    if (states.has(result)) {
      return `${result} has the highest precedence of ${[...states].join(', ')}.`
    }
    return 'One server reports RINGING and another one reports that the device is in use: this gives RINGINUSE.'
  },
}

/**
 * Last writer wins, whichever node it is. It is the default of `defineChannel`.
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
  return createLatestReducer(() => 0) as LatestReducer
}

/** The reducer of the newest entry, for values of any type. */
export interface LatestReducer {
  readonly name: string
  reduce<Value>(entries: Entries<Value>): Value
  explain(entries: Entries<unknown>): string
}

/**
 * The newest report of a mailbox counts, as in Asterisk. Reports of the same time differ only when
 * several servers reported the mailbox for the first time: then the one with waiting messages
 * counts.
 */
export const mailboxReducer: Reducer<MailboxCounts> = createLatestReducer(
  (a, b) => a.newMessages - b.newMessages || a.oldMessages - b.oldMessages,
)

function createLatestReducer<Value>(compare: (a: Value, b: Value) => number): Reducer<Value> {
  const newest = (entries: Entries<Value>): Entry<Value> =>
    entries.reduce((a, b) => ((a.time - b.time || compare(a.value, b.value)) > 0 ? a : b))
  return {
    name: 'latest',
    compare,
    reduce: (entries) => newest(entries).value,
    explain: (entries) =>
      entries.length === 1
        ? 'Only one server reports it.'
        : `The newest report wins: that of ${newest(entries).entity}.`,
  }
}

/**
 * The sum of all entries. It adds them in the order of their size, because floating-point sums
 * depend on the order.
 */
export const sumReducer: Reducer<number> = {
  name: 'sum',
  reduce: (entries) =>
    valuesOf(entries)
      .sort((a, b) => a - b)
      .reduce((sum, value) => sum + value, 0),
}

/**
 * What all servers list together: each of them publishes an array, and the cluster state has each
 * item once.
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

/** The largest entry. */
export const maxReducer: Reducer<number> = {
  name: 'max',
  reduce: (entries) => Math.max(...valuesOf(entries)),
}

/** The smallest entry. */
export const minReducer: Reducer<number> = {
  name: 'min',
  reduce: (entries) => Math.min(...valuesOf(entries)),
}

/** The validator for channels of numbers. */
export const isFiniteNumber = (value: unknown): value is number => Number.isFinite(value)

const valuesOf = <Value>(entries: Entries<Value>): Value[] => entries.map(({ value }) => value)
