/**
 * Lets a node that was restored from a snapshot recover when its peer runs release 0.2. The
 * restored node must continue from the last heartbeat number that its peers have seen, but the sync
 * responses of that release do not report this number.
 */
import type { SyncResponse } from '../../feed/messages.ts'

/**
 * How far a node that was restored from a snapshot advances its heartbeat number, if the peer does
 * not report the last number used. This is more heartbeats than the node can have sent since the
 * snapshot.
 */
const heartbeatSafetyMargin = 1e9

/**
 * Returns the last heartbeat number that this node used before it was restored from a snapshot, as
 * a sync response reports it. Release 0.2 does not report the number, so the result is then a safe
 * overestimate.
 */
export const knownHeartbeatOf = ({ heartbeat }: SyncResponse, ownHeartbeat: number): number =>
  heartbeat ?? ownHeartbeat + heartbeatSafetyMargin
