/** The events that the membership components emit for the engine to handle. */
import type { Member } from './member.ts'

export type MembershipEvent =
  | { readonly type: 'status-changed'; readonly member: Member }
  /**
   * This node's own connection to a member has gone silent or closed, so it suspects that the
   * member is dead. The suspicion must be published, so that a member that is alive can refute it.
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
   * The heartbeat of a member that is not directly connected is overdue. The engine should sync
   * with the connected node `peer`, which may have a newer one. If `peer` is undefined, it picks
   * the next connected node in round-robin order.
   */
  | { readonly type: 'evidence-wanted'; readonly peer: string | undefined }
