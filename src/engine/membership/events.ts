/**
 * The events that the failure detector and the dialler emit about other nodes, such as a change of
 * status or a dead connection. The engine acts on them.
 */
import type { HealthStatus } from './liveness/health.ts'
import type { Member } from './member.ts'

export type MembershipEvent =
  | {
      readonly type: 'status-changed'
      readonly member: Member
      readonly previousStatus: HealthStatus
    }
  /**
   * No data has arrived on a far neighbour's connection for longer than pings and heartbeats allow.
   */
  | { readonly type: 'connection-silent' }
  /**
   * This node suspects that a member is dead, because the direct connection to the member has gone
   * silent or closed. The suspicion must be published, so that the member can refute it if it is
   * alive.
   */
  | { readonly type: 'accused'; readonly member: Member }
  /**
   * The connection to a peer has gone silent, or no longer delivers gossip. It must be closed, so
   * that the next dial can replace it.
   */
  | {
      readonly type: 'connection-dead'
      readonly peer: string
      readonly cause: 'silence' | 'no gossip' | 'outage'
    }
  /**
   * A member's connection has closed, and its host refuses new connections to the member's port.
   */
  | { readonly type: 'port-refused'; readonly peer: string }
  /** This process has stalled, and the neighbour `peer` may have declared it dead meanwhile. */
  | { readonly type: 'catch-up-wanted'; readonly peer: string }
  /** This node has yet to catch up with the neighbour `peer`, or with a member that it relays. */
  | { readonly type: 'catch-up-due'; readonly peer: string }
  /**
   * The heartbeat of a member that is not a neighbour is overdue. The engine should sync with the
   * neighbour `peer`, which may have a newer heartbeat. If `peer` is undefined, the engine picks a
   * neighbour in round-robin order.
   */
  | { readonly type: 'evidence-wanted'; readonly peer: string | undefined }
