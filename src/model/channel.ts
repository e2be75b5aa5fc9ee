/** Event channels: what a kind of state consists of, and the built-in ones. */
import {
  aBoolean,
  aFunction,
  aString,
  validateOptions,
  assertArgumentType,
  eitherType,
  warnOnce,
  type ArgumentType,
  type OptionTypes,
} from './arguments.ts'
import { databaseKeyErrorMessage, databaseValueErrorMessage } from './database.ts'
import { isDeviceState, type DeviceState } from './device-state.ts'
import { invalidArgument, LampfieldError, messageOf } from './error.ts'
import { isMailboxCounts, mailboxErrorMessage, type MailboxCounts } from './mailbox.ts'
import { isCustomDevice, createGlobMatcher, nameErrorMessage } from './name.ts'
import { deviceStateReducer, latestReducer, mailboxReducer, type Reducer } from './reducer.ts'

/**
 * An event channel: a kind of state that nodes share. All nodes of a cluster must define it alike.
 */
export interface Channel<Value, Summary = Value> {
  /** A lower-case letter, then up to 31 lower-case letters, digits or underscores. */
  readonly name: string
  /**
   * Validates each value that your application sets, and each one that arrives from other nodes.
   * Values must be JSON, with at most 4,096 characters. A value of another node for which the
   * validator or the reducer throws is ignored, and an alarm is raised.
   */
  readonly value: (value: unknown) => value is Value
  /**
   * Combines the entries of all live nodes: `{ name, reduce }`. A function gets a key and returns
   * its reducer, always the same one.
   */
  readonly reducer: Reducer<Value, Summary> | ((key: string) => Reducer<Value, Summary>)
  /**
   * Whether the node keeps its own entry of a key on disk and publishes it again after a restart.
   * It needs the option `dataDirectory`. Default: no key.
   */
  readonly persistent?: boolean | ((key: string) => boolean)
  /**
   * Whether a key is a last-writer-wins register: its newest value stays until any node changes or
   * unsets it, even if its author is down. The reducer then gets this one entry, so it cannot add
   * or compare values. The value null is reserved for a key that was unset. Default: no key.
   */
  readonly lasting?: boolean | ((key: string) => boolean)
  /** @internal Whether `Node.forget` unsets the lasting keys that only the forgotten server has. */
  readonly isForgottenWithServer?: boolean
  /** Returns why the validator rejects a value, or undefined. A schema provides it. */
  readonly valueFault?: (value: unknown) => string | undefined
  /**
   * Returns what is wrong with a key, or undefined. A key for which this function, `lasting` or
   * `persistent` throws is ignored, and an alarm is raised. Default: every key is valid.
   */
  readonly keyFault?: (key: string) => string | undefined
  /**
   * Describes settings that must be equal on all nodes, such as patterns that choose a reducer.
   * `check` reports nodes where it differs. Default: the name of the reducer.
   */
  readonly rule?: string
}

/**
 * A schema in the common form of zod, valibot, arktype and others (standardschema.dev). It must
 * validate synchronously. Its transformations are not applied.
 */
export interface StandardSchema<Value> {
  readonly '~standard': {
    readonly version: 1
    readonly vendor: string
    readonly validate: (value: unknown) => unknown
    readonly types?: { readonly input: Value; readonly output: unknown } | undefined
  }
}

/** The argument of `defineChannel`. */
export interface ChannelDefinition<Value, Summary = Value> extends Omit<
  Channel<Value, Summary>,
  'value' | 'reducer'
> {
  /** As in `Channel`: a function, or a schema. */
  readonly value: Channel<Value>['value'] | StandardSchema<Value>
  /** As in `Channel`. Default: the last write wins. */
  readonly reducer?: Channel<NoInfer<Value>, Summary>['reducer']
}

/** Any channel. The validators of a channel run before its functions see a value. */
export type AnyChannel = Channel<any, any>

/** A channel by its definition, which gives typed values, or by its name. */
export type ChannelReference = string | AnyChannel

/** The values of the built-in channels. */
export interface BuiltInValues {
  device_state: DeviceState
  mwi: MailboxCounts
  shared_db: string
}

/** What one node publishes for a key of the channel. */
export type ValueOf<Reference> =
  Reference extends Channel<infer Value, any>
    ? Value
    : Reference extends keyof BuiltInValues
      ? BuiltInValues[Reference]
      : unknown

/** The cluster state of a key of the channel. */
export type SummaryOf<Reference> =
  Reference extends Channel<any, infer Summary>
    ? Summary
    : Reference extends keyof BuiltInValues
      ? BuiltInValues[Reference]
      : unknown

/** What the methods of a node take for a channel. */
export const aChannel: ArgumentType = {
  name: 'the name of a channel or its definition',
  test: (value) =>
    typeof value === 'string' || (typeof value?.name === 'string' && aFunction.test(value.value)),
}

const aReducer: ArgumentType = {
  name: 'a reducer ({ name, reduce })',
  test: (value) => aFunction.test(value?.reduce) && !Array.isArray(value),
}

const definitionOptionTypes: OptionTypes<ChannelDefinition<unknown>> = {
  name: aString,
  value: eitherType(aFunction, {
    name: 'a schema',
    test: (value) => aFunction.test(value?.['~standard']?.validate),
  }),
  reducer: eitherType(aReducer, aFunction),
  persistent: eitherType(aBoolean, aFunction),
  lasting: eitherType(aBoolean, aFunction),
  isForgottenWithServer: aBoolean,
  valueFault: aFunction,
  keyFault: aFunction,
  rule: aString,
}

/** How a node takes part in a channel. */
export interface ChannelRole {
  readonly channel: string
  readonly publish: boolean
  readonly subscribe: boolean
}

/**
 * Defines an event channel. Give the result to `createNode` in `channels`, and to the methods of a
 * node in place of the name: keys and values are then typed.
 *
 * @example
 * ```ts
 * import { createNode, defineChannel, isFiniteNumber, sumReducer } from 'lampfield'
 *
 * const calls = defineChannel({ name: 'calls', value: isFiniteNumber, reducer: sumReducer })
 * await using node = createNode({ channels: [calls], mdns: false, listen: ['/ip4/127.0.0.1/tcp/0'] })
 * await node.start()
 * await node.set(calls, 'support', 3)
 * console.log(node.get(calls, 'support')?.toFixed(1))
 * ```
 */
export function defineChannel<Value>(
  definition: ChannelDefinition<Value, NoInfer<Value>>,
): Channel<Value>
export function defineChannel<Value, Summary = Value>(
  definition: ChannelDefinition<Value, Summary>,
): Channel<Value, Summary>
export function defineChannel(definition: ChannelDefinition<unknown>): Channel<unknown> {
  const validated = validateOptions('defineChannel', definition, definitionOptionTypes)
  const { name, value, reducer = latestReducer() } = validated
  assertArgumentType('the name of a channel', name, aString)
  if (!/^[a-z][a-z0-9_]{0,31}$/.test(name)) {
    const namingRule =
      'use up to 32 lower-case letters, digits and underscores, and begin with a letter, as in rate_limit'
    throw invalidArgument(`"${name.slice(0, 40)}" is not a channel name: ${namingRule}`)
  }
  if (name === 'device_state' || name === 'mwi') {
    throw invalidArgument(`${name} is a built-in channel: use another name`)
  }
  assertArgumentType(`the option value of the channel ${name}`, value, definitionOptionTypes.value)
  if (validated.lasting === true && typeof reducer === 'object' && !('compare' in reducer)) {
    warnOnce(
      `the channel ${name} is lasting, so its reducer ${reducer.name} gets only the newest value of a key and combines nothing: ` +
        'leave out lasting or the reducer',
    )
  }
  if (!('~standard' in value)) return Object.freeze({ ...definition, value, reducer })
  const valueFault = (candidate: unknown): string | undefined =>
    schemaErrorMessage(value, candidate)
  const isValue = (candidate: unknown): candidate is unknown => valueFault(candidate) === undefined
  return Object.freeze({ ...definition, value: isValue, valueFault, reducer })
}

/** What a schema says against a value, or undefined. */
function schemaErrorMessage(
  { '~standard': { validate } }: StandardSchema<unknown>,
  value: unknown,
): string | undefined {
  const result = validate(value) as { readonly issues?: readonly SchemaIssue[] } | Promise<unknown>
  if ('then' in result) throw invalidArgument('the schema of a channel must not be asynchronous')
  return result.issues
    ?.map(({ path = [], message }) => [...path.map(formatPathSegment), message].join(': '))
    .join('; ')
}

interface SchemaIssue {
  readonly message: string
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[]
}

const formatPathSegment = (segment: PropertyKey | { readonly key: PropertyKey }): string =>
  String(typeof segment === 'object' ? segment.key : segment)

/**
 * The state of each device. For devices that match a pattern in `latest` the newest entry counts
 * until it is changed, and Asterisk's aggregation for all others.
 */
export function createDeviceStateChannel(
  latestPatterns: readonly string[] = [],
): Channel<DeviceState> {
  const isLatest = createGlobMatcher(...latestPatterns)
  const lastWriteReducer = latestReducer<DeviceState>()
  return {
    name: 'device_state',
    value: isDeviceState,
    reducer: (device) => (isLatest(device) ? lastWriteReducer : deviceStateReducer),
    persistent: isCustomDevice,
    lasting: isLatest,
    rule:
      latestPatterns.length === 0
        ? 'asterisk'
        : `asterisk, latest for ${[...latestPatterns].sort().join(', ')}`,
  }
}

/**
 * Message-waiting counts of each mailbox. They outlive their server, since the messages do too, and
 * are kept on disk, because a mailbox that is reported again after a restart must not look newer
 * than it is.
 */
export const mwiChannel: Channel<MailboxCounts> = {
  name: 'mwi',
  value: isMailboxCounts,
  reducer: mailboxReducer,
  persistent: true,
  lasting: true,
  isForgottenWithServer: true,
  keyFault: mailboxErrorMessage,
}

/** Texts for the dialplan, by family and key. The newest one counts until it is changed. */
export const databaseChannel: Channel<string> = {
  name: 'shared_db',
  value: (value): value is string => databaseValueErrorMessage(value) === undefined,
  valueFault: databaseValueErrorMessage,
  reducer: latestReducer<string>(),
  persistent: true,
  lasting: true,
  keyFault: databaseKeyErrorMessage,
}

/** The reducer of one key. */
export const reducerOf = <Value, Summary>(
  { reducer }: Channel<Value, Summary>,
  key: string,
): Reducer<Value, Summary> => (typeof reducer === 'function' ? reducer(key) : reducer)

/**
 * Returns the reducer of a key, or throws `invalid-argument`. A function that combines entries is
 * easily written in its place.
 */
export function requireReducer(channel: AnyChannel, key: string): Reducer<unknown> {
  let cause: unknown
  try {
    const reducer = reducerOf(channel, key)
    if (aReducer.test(reducer)) return reducer
  } catch (error) {
    cause = error
  }
  throw new LampfieldError(
    'invalid-argument',
    `the channel ${channel.name} has no reducer for the key "${key.slice(0, 40)}". A function in its option reducer gets a key, and must return ` +
      "a reducer. To combine entries, write reducer: { name: 'count', reduce: (entries) => entries.length }",
    { cause },
  )
}

/** Whether the node keeps its entry of a key on disk. */
export const isPersistent = ({ persistent }: AnyChannel, key: string): boolean =>
  optionAppliesTo(persistent, key)

/** Whether the newest value of a key outlives the node that set it. */
export const isLasting = ({ lasting }: AnyChannel, key: string): boolean =>
  optionAppliesTo(lasting, key)

function optionAppliesTo(option: AnyChannel['lasting'], key: string): boolean {
  if (typeof option !== 'function') return option ?? false
  try {
    return option(key)
  } catch {
    // `validateKey` refuses such a key, and reports the error.
    return false
  }
}

export interface KeyProblem {
  readonly reason: string
  /** Whether a function of the application has thrown, where it should have returned. */
  readonly wasThrown: boolean
}

/** A key is valid only if the functions of its channel that decide how it is stored accept it. */
export function validateKey(channel: AnyChannel, key: string): KeyProblem | undefined {
  try {
    const reason = nameErrorMessage(key) ?? channel.keyFault?.(key)
    if (reason !== undefined) return { reason, wasThrown: false }

    if (typeof channel.lasting === 'function') channel.lasting(key)
    if (typeof channel.persistent === 'function') channel.persistent(key)
    return undefined
  } catch (error) {
    return {
      reason: `keyFault, lasting or persistent throws "${messageOf(error)}"`,
      wasThrown: true,
    }
  }
}

/** States what is wrong with a key of the channel, or returns undefined. */
export const keyErrorMessage = (channel: AnyChannel, key: string): string | undefined =>
  validateKey(channel, key)?.reason
