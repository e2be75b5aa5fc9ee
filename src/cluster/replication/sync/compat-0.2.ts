/**
 * Compatibility with release 0.2, whose sync responses do not include the requester's last known
 * heartbeat number.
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
