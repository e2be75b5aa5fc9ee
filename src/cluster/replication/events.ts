/** The events that replication components send to the engine, and the types that they share. */
import type { StateEvent } from '../../model/cluster-state.ts'
import type { DeliveryPath } from '../feed/feed-copy.ts'
import type { Evidence } from '../membership/liveness/failure-detector.ts'
import type { Member } from '../membership/member.ts'

/** How a message arrived: from which neighbour, and whether through gossip or a sync. */
export interface Delivery extends Evidence {
  readonly via: DeliveryPath
}

/** The reason for a sync. It appears in the debug log, and decides how thorough the sync is. */
export type SyncTrigger =
  | 'new connection'
  | 'joining'
  | 'periodic'
  /** A signed head has announced updates that this node lacks. */
  | 'gap'
  | 'late heartbeat'
  | 'members differ'
  | 'clocks differ'
  | 'member gone'
  | 'lasting values differ'
  /**
   * The peer found differing lasting values when it synced with this node, so this node syncs back.
   * A return sync never triggers another one.
   */
  | 'return'
  | 'check'
  | 'round trip'
  | 'drain'
  | 'hand-over'

export type ReplicationEvent =
  | StateEvent
  | { readonly type: 'sync-wanted'; readonly peer: string; readonly trigger: SyncTrigger }
  /** A member has gossiped the digest of the members that it considers live. */
  | { readonly type: 'view-heard'; readonly member: Member; readonly view: number }
  /**
   * A lasting key may need clean-up: it has no visible value any more, or its value is bound to the
   * incarnation that wrote it.
   */
  | { readonly type: 'lasting-key-unsettled'; readonly channel: string; readonly key: string }
  /**
   * A neighbour's wall clock has jumped, or a first sync has made it usable for expiry decisions.
   */
  | { readonly type: 'clock-moved' }
  /** A member has published a new description of itself. */
  | { readonly type: 'described'; readonly member: Member }
  /** This member's feed has become active, so its entries now contribute to the cluster state. */
  | { readonly type: 'activated'; readonly member: Member }
  /** At least one feed has become inactive, and no longer contributes to the cluster state. */
  | { readonly type: 'deactivated' }
