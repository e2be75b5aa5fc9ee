/** What the parts of this folder tell the engine. */
import type { Member } from './member.ts'

export type MembershipEvent =
  | { readonly type: 'status-changed'; readonly member: Member }
  /** This node has begun to accuse a member. Other nodes must hear it, so that it can refute. */
  | { readonly type: 'accused'; readonly member: Member }
  /** The connection is dead, at least in one direction. The next dial replaces it. */
  | {
      readonly type: 'connection-dead'
      readonly peer: string
      readonly cause: 'silence' | 'no gossip'
    }
  /** The host of a member whose connection has closed refuses new ones. */
  | { readonly type: 'port-refused'; readonly peer: string }
  /** A heartbeat is late, and this neighbour can have it. Undefined: the next one in turn. */
  | { readonly type: 'evidence-wanted'; readonly peer: string | undefined }
