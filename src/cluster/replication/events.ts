/** The events that replication components send to the engine, and the types that they share. */
import type { StateEvent } from '../../model/cluster-state.ts'
import type { DeliveryPath } from '../feed/feed-copy.ts'
import type { HeartbeatSource } from '../membership/liveness/failure-detector.ts'
import type { Member } from '../membership/member.ts'

/** How a message arrived: from which neighbour, and whether through gossip or a sync. */
export interface Delivery extends HeartbeatSource {
  readonly via: DeliveryPath
}

/** The reason for a sync. It appears in the debug log, and decides how thorough the sync is. */
export type SyncTrigger =
  | 'new connection'
  | 'joining'
  | 'periodic'
  /** A member's message has shown that this node missed some of that member's updates. */
  | 'gap'
  | 'late heartbeat'
  | 'members differ'
  | 'clocks differ'
  | 'member gone'
  | 'lasting values differ'
  /**
   * A sync only transfers data to the node that requests it. So when a peer's sync finds that the
   * two nodes' values differ, this node syncs back. A return sync never triggers another one.
   */
  | 'return'
  | 'check'
  | 'round trip'
  | 'drain'
  | 'hand-over'

export type ReplicationEvent =
  | StateEvent
  | { readonly type: 'sync-wanted'; readonly peer: string; readonly trigger: SyncTrigger }
  /** A member has gossiped a hash (`view`) of the set of members that it considers live. */
  | { readonly type: 'view-heard'; readonly member: Member; readonly view: number }
  /**
   * A lasting key (one that outlives its author) may need clean-up. Either its value was deleted or
   * has expired, or it was set with an `AbortSignal` and must go when its author's process ends.
   */
  | { readonly type: 'lasting-key-unsettled'; readonly channel: string; readonly key: string }
  /**
   * The wall clocks that decide when values expire may have changed: a neighbour's clock has
   * jumped, or the first sync with a neighbour has completed.
   */
  | { readonly type: 'clock-moved' }
  /**
   * A member has published a new description of itself (name, addresses, channels and metadata).
   */
  | { readonly type: 'described'; readonly member: Member }
  /** This member's entries have begun to count towards the cluster state. */
  | { readonly type: 'activated'; readonly member: Member }
  /**
   * The entries of at least one member no longer count towards the cluster state, for example
   * because it has died.
   */
  | { readonly type: 'deactivated' }
