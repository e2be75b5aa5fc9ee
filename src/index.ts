/**
 * Lampfield replicates device and mailbox state between the servers of a cluster, peer to peer and
 * without a broker. Start with {@link createNode}.
 *
 * @packageDocumentation
 */

export { createNode, Node, type NodeStatus } from './cluster/node.ts'
export type {
  LeaderOptions,
  RoundTripOptions,
  SetOptions,
  StartOptions,
  StopOptions,
  WaitOptions,
  WatchOptions,
} from './cluster/node-arguments.ts'
export type { ChannelOption, NodeOptions } from './cluster/options.ts'
export type * from './cluster/views.ts'
export type { WatchedChange } from './cluster/watch.ts'
export { type ListenerOptions, type NodeEvent, TypedEventTarget } from './cluster/event-target.ts'
export type { Cancel } from './cluster/abort.ts'
export type { Clock } from './cluster/clock.ts'
export { pinoLog, type Log, type PinoLike } from './cluster/log.ts'
export type { Identity } from './cluster/network/identity.ts'
export type { Network, NetworkHandlers } from './cluster/network/network.ts'
export type { Storage } from './cluster/storage/storage.ts'
export {
  defineChannel,
  type AnyChannel,
  type Channel,
  type ChannelDefinition,
  type ChannelReference,
  type ChannelRole,
  type StandardSchema,
  type SummaryOf,
  type ValueOf,
} from './model/channel.ts'
export type { Condition, ConditionKind, Severity } from './model/condition.ts'
export { deviceStates, type DeviceState } from './model/device-state.ts'
export type { EntityId } from './model/entity-id.ts'
export { LampfieldError, type ErrorCode } from './model/error.ts'
export type { MailboxCounts } from './model/mailbox.ts'
export {
  deviceStateReducer,
  isFiniteNumber,
  latestReducer,
  maxReducer,
  minReducer,
  sumReducer,
  unionReducer,
  type LatestReducer,
  type Entries,
  type Entry,
  type Reducer,
} from './model/reducer.ts'
