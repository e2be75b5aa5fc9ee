/**
 * The internal events that the replication code emits, such as a request for a sync with a peer,
 * and the types that this code shares. The engine, which connects a node's components, passes each
 * event to the components that react to it.
 */
import type { StateEvent } from '../../model/cluster-state.ts'
import type { DeliveryPath } from '../feed/feed-copy.ts'
import type { HeartbeatSource } from '../membership/liveness/failure-detector.ts'
import type { Member } from '../membership/member.ts'

/** How a message arrived: from which neighbour, and whether through gossip or a sync. */
export interface Delivery extends HeartbeatSource {
  readonly via: DeliveryPath
}

/**
 * Why this node starts a sync (fetches missing data from a peer). The reason appears in the debug
 * log, and decides how thorough the sync is.
 */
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
   * A sync in the opposite direction. A sync only transfers data to the requesting node, so when a
   * peer runs a Merkle diff against this node and their values differ, this node requests a sync
   * too. A return sync never triggers another return sync.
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
   * A lasting key (one that outlives its author) may need clean-up, for one of two reasons. Either
   * the value was deleted or has expired, or the value was set with an `AbortSignal` and must be
   * deleted when the process that wrote it ends.
   */
  | { readonly type: 'lasting-key-unsettled'; readonly channel: string; readonly key: string }
  /**
   * Expiry times must be checked again, because they depend on the neighbours' wall clocks. Emitted
   * when a neighbour's clock has jumped, and after the first sync on each new connection.
   */
  | { readonly type: 'clock-moved' }
  /**
   * A member has published a new description of itself (name, addresses, state channels and
   * metadata).
   */
  | { readonly type: 'described'; readonly member: Member }
  /** The entries that this member publishes are now included in the cluster state. */
  | { readonly type: 'activated'; readonly member: Member }
  /**
   * The entries of at least one member are no longer included in the cluster state, for example
   * because the member has died.
   */
  | { readonly type: 'deactivated' }
