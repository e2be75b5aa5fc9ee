/**
 * The option types of the methods of `Node`, and the runtime checks of their arguments. The options
 * of `createNode` are in `options.ts`.
 */
import {
  aBoolean,
  aFunction,
  aNumber,
  aSignal,
  aString,
  assertArgumentType,
  warnOnce,
  type OptionTypes,
} from '../model/arguments.ts'
import {
  aChannel,
  keyErrorMessage,
  requireReducer,
  type AnyChannel,
  type ChannelReference,
} from '../model/channel.ts'
import { maxTtlDays, maxTtlMs } from '../model/crdt/version.ts'
import { invalidArgument } from '../model/error.ts'
import { createGlobMatcher } from '../model/name.ts'

/** Options for methods that may wait for a long time. */
export interface WaitOptions {
  /** Cancels the call, which then rejects with the error code `aborted`. */
  readonly signal?: AbortSignal | undefined
}

/** Options for `Node.start`. */
export interface StartOptions extends WaitOptions {
  /**
   * Called during startup, when the node already accepts writes but has not yet contacted other
   * nodes. All values set here are part of the node's first message, so other servers see no
   * flicker when this server restarts. If `signal` is aborted, or `prepare` is still running half a
   * second after a call to `stop`, `start` stops waiting and rejects with `aborted`.
   */
  readonly prepare?: (() => Promise<void>) | undefined
  /**
   * Whether `start` waits until the node has joined. With `false`, it resolves as soon as the node
   * listens, and the states of other nodes arrive later. Default: `true`, but `false` in a
   * `VirtualCluster` and for a node that cannot have peers. Such a node has `mdns: false`, only
   * port 0 in `listen`, and no configured or remembered peer.
   */
  readonly waitForJoin?: boolean | undefined
}

/** Options for `Node.stop`. */
export interface StopOptions {
  /**
   * Announces a planned restart. The other nodes keep this node's entries for this many
   * milliseconds, up to one minute, while they wait for its return. They recognise the returning
   * node only if it was created with `dataDirectory` or `entityId`. Default: `0`.
   */
  readonly returnMs?: number | undefined
  /**
   * How many milliseconds `stop` may wait for every connected node to receive all lasting values
   * (which outlive their writer) that this node stores. Allow a few seconds if no node has a
   * persistent data directory, as in a rolling update of containers. With `0`, the node does not
   * even wait for its own writes to be acknowledged, and does not report that they are not. The
   * limit is never extended. It also replaces the 3 seconds for which `stop` first waits for the
   * tasks of `lead`.
   */
  readonly handOverMs?: number | undefined
}

/** Options for `Node.set`. */
export interface SetOptions {
  /**
   * Whether to save the entry to disk. Only applies to keys that the channel declares `persistent`.
   * Default: `true`.
   */
  readonly kept?: boolean | undefined
  /**
   * The timestamp of the write, in milliseconds since 1970. Default: the current time, or just
   * after the newest known entry for the key if that is later.
   */
  readonly time?: number | undefined
  /**
   * Time to live: the value is removed after this many milliseconds (at most 400 days), unless the
   * key is set again. The countdown continues while the node restarts, and while the machine is
   * suspended. A lasting value, which outlives its writer, expires on time even while this node is
   * down.
   */
  readonly ttlMs?: number | undefined
  /**
   * Removes the value when the signal is aborted or the node stops, unless the key has been set
   * again. If the signal is already aborted, `set` rejects with `aborted`. After a crash or planned
   * restart, a lasting value (which outlives its writer) remains until a node with the same entity
   * ID and name starts; set `ttlMs` if that may never happen.
   */
  readonly signal?: AbortSignal | undefined
}

/** Options for `Node.watch`. */
export interface WatchOptions<Reference extends ChannelReference> extends WaitOptions {
  /** The channel to watch, unless it is the first argument. Default: that of the profile. */
  readonly channel?: Reference | undefined
  /** Whether to report the current values first, as changes from `undefined`. Default: `false`. */
  readonly initial?: boolean | undefined
}

/** Options for `Node.roundTrips`. */
export interface RoundTripOptions extends WaitOptions {
  /** The number of changes to measure, from 1 to 1000. Default: `20`. */
  readonly changes?: number | undefined
}

/** Options for `Node.leader`. */
export interface LeaderOptions {
  /**
   * The most processes that ever publish the channel at once, including the extra one of a rolling
   * update. There is a leader only while a majority of that number are alive. If the number is too
   * low, both sides of a partition can have a leader. Default: no majority is required.
   */
  readonly servers?: number | undefined
}

/** Options for `Node.lead`. */
export interface LeadOptions extends LeaderOptions, WaitOptions {}

/** Options for `Node.settled`. */
export interface SettledOptions extends WaitOptions {
  /**
   * The most processes that ever run at once, as for `leader`. A majority of that number, including
   * this node, must confirm the writes. A process counts if it is connected directly, and publishes
   * one of the channels that this node publishes. If `signal` is the one that `lead` has passed to a
   * task, only the publishers of that task's channel count. Default: no majority is required.
   */
  readonly servers?: number | undefined
}

export type CommonWatchOptions = Omit<WatchOptions<ChannelReference>, 'channel'>
export type WatchByDefinition = [
  definition: AnyChannel,
  pattern?: string,
  options?: CommonWatchOptions,
]
export type WatchByPattern = [pattern?: string, options?: WatchOptions<ChannelReference>]

export const startsWithDefinition = (
  args: WatchByDefinition | WatchByPattern,
): args is WatchByDefinition => typeof args[0] !== 'string' && aChannel.test(args[0])

export const waitOptionTypes: OptionTypes<WaitOptions> = { signal: aSignal }
export const watchOptionTypes: OptionTypes<CommonWatchOptions> = {
  ...waitOptionTypes,
  initial: aBoolean,
}
export const setOptionTypes: OptionTypes<SetOptions> = {
  kept: aBoolean,
  // `time` must stay below the largest safe integer, because the next write to the same key needs a
  // timestamp of at least `time + 1`.
  time: {
    name: 'milliseconds since 1970',
    test: (time) => Number.isFinite(time) && time < Number.MAX_SAFE_INTEGER,
  },
  ttlMs: aNumber,
  signal: aSignal,
}
export const startOptionTypes: OptionTypes<StartOptions> = {
  ...waitOptionTypes,
  prepare: aFunction,
  waitForJoin: aBoolean,
}
export const stopOptionTypes: OptionTypes<StopOptions> = { returnMs: aNumber, handOverMs: aNumber }
export const leaderOptionTypes: OptionTypes<LeaderOptions> = { servers: aNumber }
export const majorityOptionTypes: OptionTypes<LeadOptions & SettledOptions> = {
  ...leaderOptionTypes,
  ...waitOptionTypes,
}
export const roundTripOptionTypes: OptionTypes<RoundTripOptions> = {
  ...waitOptionTypes,
  changes: aNumber,
}

/** Throws `invalid-argument` unless the channel accepts the key and has a reducer for it. */
export function assertValidKey(channel: AnyChannel, key: string): void {
  assertArgumentType('a key', key, aString)
  const errorMessage = keyErrorMessage(channel, key)
  if (errorMessage !== undefined) {
    throw invalidArgument(`"${key.slice(0, 40)}" is not a key of ${channel.name}: ${errorMessage}`)
  }
  requireReducer(channel, key)
}

export function assertValidTtl(ttlMs: number | undefined): void {
  if (ttlMs !== undefined && !(ttlMs > 0 && ttlMs <= maxTtlMs)) {
    throw invalidArgument(`ttlMs is ${ttlMs}: use 1 ms to ${maxTtlDays} days`)
  }
}

/**
 * Returns whether `key` is a string, and emits a warning if not. Applications often pass a variable
 * that is still undefined as a key. Reading or unsetting such a key does not throw, and behaves as
 * if the key had no value.
 */
export function isStringKey(key: unknown): boolean {
  if (typeof key !== 'string') {
    warnOnce(`a key must be a string: a key of type ${typeof key} never has a value`)
  }
  return typeof key === 'string'
}

export function createKeyMatcher(pattern: string): (key: string) => boolean {
  assertArgumentType('a pattern', pattern, aString)
  return createGlobMatcher(pattern)
}
