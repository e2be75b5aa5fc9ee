/** What the parts of this folder tell the engine and each other. */
import type { StateEvent } from '../../model/cluster-state.ts'
import type { DeliveryPath } from '../feed/feed-copy.ts'
import type { Evidence } from '../membership/liveness/failure-detector.ts'
import type { Member } from '../membership/member.ts'

/** How a message arrived. */
export interface Delivery extends Evidence {
  readonly via: DeliveryPath
}

/** Why a sync happens, as the debug log prints it. */
export type SyncTrigger =
  | 'new connection'
  | 'joining'
  | 'periodic'
  /** A head has shown updates that this node lacks. */
  | 'gap'
  | 'late heartbeat'
  | 'members differ'
  | 'clocks differ'
  | 'member gone'
  | 'lasting values differ'
  /** The peer has found a difference in a sync of its own. This one causes no further one. */
  | 'return'
  | 'check'
  | 'round trip'
  | 'drain'
  | 'hand-over'

export type ReplicationEvent =
  | StateEvent
  | { readonly type: 'sync-wanted'; readonly peer: string; readonly trigger: SyncTrigger }
  /** A member has published the digest of its live members. */
  | { readonly type: 'view-heard'; readonly member: Member; readonly view: number }
  /** A lasting key has lost its value, or has got one that is bound to a run. */
  | { readonly type: 'lasting-key-unsettled'; readonly channel: string; readonly key: string }
  /** The clock of a neighbour has been set, or has begun to be used. */
  | { readonly type: 'clock-moved' }
  /** A member has a new description. */
  | { readonly type: 'described'; readonly member: Member }
  /** The reducer has begun to use the feed of this member. */
  | { readonly type: 'activated'; readonly member: Member }
  /** The reducer no longer uses some feed. */
  | { readonly type: 'deactivated' }
