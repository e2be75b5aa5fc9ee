/**
 * The timeouts of one member, as pure functions of its path and its distance. `verdict.ts` and
 * `probing.ts` apply them, and the times in the manual follow from them.
 */
import { handshakeRoundTrips } from '../../network/limits.ts'

/**
 * Each node pings the next two near members on a ring, and they ping it when its ping is late. The
 * times are multiples of `heartbeatMs`.
 */
export const pingRing = { neighbourCount: 2, intervalFactor: 0.4, lateFactor: 0.5 } as const

/** The longest outage of a WAN link that changes no state. */
const toleratedOutageMs = 10_000
/** When TCP has resumed a connection at the latest, after a shorter outage with delay. */
const tcpResumeDeadlineMs = 12_750

export const wanTimeoutRangeMs = { min: 15_000, max: 60_000 } as const

/**
 * The timeout of a WAN link: an outage, 3 s to notice its end, and a new connection with a sync.
 */
export function wanTimeoutMs(roundTripMs: number): number {
  const neededMs = toleratedOutageMs + 3000 + (handshakeRoundTrips + 4) * roundTripMs
  return Math.min(wanTimeoutRangeMs.max, Math.max(wanTimeoutRangeMs.min, neededMs))
}

export type Distance =
  | { readonly kind: 'near' }
  /** The member is across a WAN link with this timeout. */
  | { readonly kind: 'far'; readonly timeoutMs: number }

export interface Timeouts {
  /** After this silence a connected member is pinged, and the relay of another one is asked. */
  readonly probeAfterMs: number
  /** The relay is asked again after this time. */
  readonly pollIntervalMs: number
  /** A member is suspect after this silence. */
  readonly suspectAfterMs: number
  /** A member is suspect this long after a ping without an ack. */
  readonly ackTimeoutMs: number
  /** A suspect member is dead after this time. */
  readonly refuteTimeoutMs: number
  /** A member is not dead before this silence. */
  readonly minDeadAfterMs: number
  /** A silent connection is replaced after this time. */
  readonly reconnectAfterMs: number
  /** The silence after which a member is dead, as `members` shows it. */
  readonly deadAfterMs: number
  /** A member that restarts gets this beside the time that it asked for, to measure its link. */
  readonly restartGraceMs: number
  /**
   * A member behind an outage gets this time more: its evidence can be a heartbeat older than the
   * outage, and the next dial a second away.
   */
  readonly outageGraceMs: number
}

interface TimeoutInputs {
  /** The interval of the member's heartbeats. */
  readonly heartbeatIntervalMs: number
  readonly isConnected: boolean
}

export function timeoutsOf(
  member: TimeoutInputs,
  distance: Distance,
  heartbeatMs: number,
): Timeouts {
  if (distance.kind === 'near') return nearTimeouts(member, heartbeatMs)
  return farTimeouts(member, heartbeatMs, distance.timeoutMs)
}

/**
 * In heartbeats: the ring pings a member within 0.5, and it is dead 0.8 + 1.65 later, which is less
 * than 3. It survives a pause of 2. If its ring neighbours are silent too, it is dead after 1.8 of
 * its intervals + 0.4 + 2.45, or after 2.5 intervals + 1.65 if it is relayed.
 *
 * Without forwarding, each relay delays the evidence by `repeatMs`. Five of them fit between
 * `askMs` and `quietMs`, which gives a diameter of 6.
 */
function nearTimeouts(
  { heartbeatIntervalMs, isConnected }: TimeoutInputs,
  heartbeatMs: number,
): Timeouts {
  const ackTimeoutMs = 0.8 * heartbeatMs
  const refuteTimeoutMs = 1.65 * heartbeatMs
  return {
    probeAfterMs: (isConnected ? 1.8 : 1.2) * heartbeatIntervalMs,
    pollIntervalMs: 0.2 * heartbeatMs,
    suspectAfterMs: (isConnected ? 3.9 : 2.5) * heartbeatIntervalMs,
    ackTimeoutMs,
    refuteTimeoutMs,
    minDeadAfterMs: 0,
    reconnectAfterMs: ackTimeoutMs + refuteTimeoutMs,
    deadAfterMs: 3 * heartbeatMs,
    restartGraceMs: 0,
    outageGraceMs: 0,
  }
}

/**
 * A member is suspect after half of the link's timeout, and dead after the whole. TCP doubles its
 * pauses, so the old connection can resume as late as 12.5 s into an outage of 5 s with 2 s of
 * delay. It is replaced after that, which leaves time for a handshake after an outage of 10 s.
 */
function farTimeouts(member: TimeoutInputs, heartbeatMs: number, linkTimeoutMs: number): Timeouts {
  const near = nearTimeouts(member, heartbeatMs)
  const deadAfterMs = Math.max(linkTimeoutMs, near.deadAfterMs)
  const halfTimeoutMs = deadAfterMs / 2
  const relayedSuspectAfterMs = Math.max(
    near.suspectAfterMs,
    halfTimeoutMs + member.heartbeatIntervalMs - heartbeatMs,
  )
  return {
    probeAfterMs: near.probeAfterMs + linkTimeoutMs / 10,
    pollIntervalMs: linkTimeoutMs / 30,
    suspectAfterMs: member.isConnected ? halfTimeoutMs : relayedSuspectAfterMs,
    ackTimeoutMs: halfTimeoutMs,
    refuteTimeoutMs: halfTimeoutMs,
    minDeadAfterMs: deadAfterMs,
    reconnectAfterMs: Math.max(tcpResumeDeadlineMs, halfTimeoutMs),
    deadAfterMs,
    restartGraceMs: 2 * deadAfterMs,
    outageGraceMs: heartbeatMs + 1000,
  }
}
