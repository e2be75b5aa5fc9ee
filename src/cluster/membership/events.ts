/** What the parts of this folder tell the engine. */
import type { Member } from './member.ts'

export type MembershipEvent =
  | { readonly type: 'status-changed'; readonly member: Member }
  /** This node has begun to accuse a member. Other nodes must hear it, so that it can refute. */
  | { readonly type: 'accused'; readonly member: Member }
  /** The connection is dead, at least in one direction. The next dial replaces it. */
  | { readonly type: 'connection-dead'; readonly peer: string }
  /** The host of a member whose connection has closed refuses new ones. */
  | { readonly type: 'port-refused'; readonly peer: string }
  /** This neighbour can have news. Without a peer, the next neighbour in turn is asked. */
  | { readonly type: 'sync-wanted'; readonly peer: string | undefined }
