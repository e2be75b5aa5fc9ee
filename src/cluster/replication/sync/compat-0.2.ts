/** A response of release 0.2 does not tell which heartbeat of the asking node it knows. */
import type { SyncResponse } from '../../feed/messages.ts'

/** More heartbeats than a node sends between a snapshot and the return to it. */
const heartbeatSafetyMargin = 1e9

/** The heartbeat after which a node that was restored from a snapshot must continue. */
export const knownHeartbeatOf = ({ heartbeat }: SyncResponse, ownHeartbeat: number): number =>
  heartbeat ?? ownHeartbeat + heartbeatSafetyMargin
