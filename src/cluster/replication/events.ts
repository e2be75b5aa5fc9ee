/** What the parts of this folder tell the engine. */
import type { StateEvent } from '../../model/cluster-state.ts'
import type { MembershipEvent } from '../membership/events.ts'
import type { Member } from '../membership/member.ts'

export type ReplicationEvent =
  | StateEvent
  | Extract<MembershipEvent, { readonly type: 'sync-wanted' }>
  /** A neighbour has asked for lasting values, and has some that this node lacks. */
  | { readonly type: 'return-sync-wanted'; readonly peer: string }
  /** A member has published the digest of its live members. */
  | { readonly type: 'view-heard'; readonly member: Member; readonly view: number }
  /** A member has a new description. */
  | { readonly type: 'described'; readonly member: Member }
  /** The reducer has begun to use the feed of this member. */
  | { readonly type: 'activated'; readonly member: Member }
  /** The reducer no longer uses some feed. */
  | { readonly type: 'deactivated' }
