/** The events that the membership components emit for the engine to handle. */
import type { Member } from './member.ts'

export type MembershipEvent =
  | { readonly type: 'status-changed'; readonly member: Member }
  /**
   * This node has started to suspect a member. The suspicion must be published, so that the member
   * can refute it.
   */
  | { readonly type: 'accused'; readonly member: Member }
  /**
   * The connection to a peer is dead in at least one direction. It must be closed, so that the next
   * dial can replace it.
   */
  | {
      readonly type: 'connection-dead'
      readonly peer: string
      readonly cause: 'silence' | 'no gossip'
    }
  /**
   * A member's connection has closed, and its host refuses new connections to the member's port.
   */
  | { readonly type: 'port-refused'; readonly peer: string }
  /**
   * A member's heartbeat is overdue, and a sync with the neighbour `peer` may deliver it. If `peer`
   * is undefined, the next neighbour in the rotation is used.
   */
  | { readonly type: 'evidence-wanted'; readonly peer: string | undefined }
