/**
 * Lampfield replicates device and mailbox state between the servers of a cluster, peer to peer and
 * without a broker. Start with {@link createNode}.
 *
 * @packageDocumentation
 */
import './engine/basics/check-runtime.ts'

export { createNode, defineChannel, Node, type NodeOptions, type WatchOptions } from './pbx/node.ts'
export type { NodeStatus } from './engine/runtime/lifecycle.ts'
export type {
  LeaderOptions,
  LeadOptions,
  RoundTripOptions,
  SetOptions,
  SettledOptions,
  StartOptions,
  StopOptions,
  WaitOptions,
} from './engine/node/node-arguments.ts'
export type { ChannelOption } from './engine/options.ts'
export type * from './engine/model/views.ts'
export type { WatchedChange } from './engine/node/watch.ts'
export {
  type ListenerOptions,
  type NodeEvent,
  TypedEventTarget,
} from './engine/node/event-target.ts'
export type { Cancel } from './engine/basics/abort.ts'
export type { Clock } from './engine/basics/clock.ts'
export { pinoLog, type Log, type PinoLike } from './engine/basics/log.ts'
export type { Identity } from './engine/network/identity.ts'
export type { Network, NetworkHandlers } from './engine/network/network.ts'
export type { Storage } from './engine/storage/storage.ts'
export type {
  AnyChannel,
  Channel,
  ChannelDefinition,
  ChannelReference,
  ChannelRole,
  StandardSchema,
  SummaryOf,
  ValueOf,
} from './engine/model/channel.ts'
export type { Condition, Severity } from './engine/model/condition.ts'
export type { ConditionKind } from './pbx/states/conditions.ts'
export { deviceStates, type DeviceState } from './pbx/states/device-state.ts'
export type { EntityId } from './engine/model/entity-id.ts'
export { LampfieldError, type ErrorCode } from './engine/model/error.ts'
export type { MailboxCounts } from './pbx/states/mailbox.ts'
export {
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
} from './engine/model/reducer.ts'
export { deviceStateReducer } from './pbx/states/reducers.ts'
