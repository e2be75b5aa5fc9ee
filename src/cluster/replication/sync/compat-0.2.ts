/**
 * Compatibility with release 0.2, whose sync responses do not include the requester's last known
 * heartbeat number.
 */
import type { SyncResponse } from '../../feed/messages.ts'

/**
 * A jump in the heartbeat number that exceeds anything a node could have sent between a snapshot
 * and its restoration.
 */
const heartbeatSafetyMargin = 1e9

/**
 * Returns the heartbeat number after which a node must continue when it was restored from a
 * snapshot. If the responder does not report one, the result is a safe overestimate.
 */
export const knownHeartbeatOf = ({ heartbeat }: SyncResponse, ownHeartbeat: number): number =>
  heartbeat ?? ownHeartbeat + heartbeatSafetyMargin
