/**
 * Computes a member's failure-detection timeouts from its distance (near or far) and from whether
 * it is directly connected. `verdict.ts` and `probing.ts` apply them, and the detection times in
 * the manual are derived from them.
 */
import { handshakeRoundTrips } from '../../network/limits.ts'

/**
 * Each node pings the next two near members on a ring ordered by peer ID. Those members ping back
 * when the node's ping is late. The two factors are multiples of `heartbeatMs`.
 */
export const pingRing = { neighbourCount: 2, intervalFactor: 0.4, lateFactor: 0.5 } as const

/** The longest WAN outage that the cluster rides out without any state changing. */
const toleratedOutageMs = 10_000
/**
 * The latest time, from the start of a short outage on a high-latency link, by which TCP resumes
 * the existing connection. See `farTimeouts`.
 */
const tcpResumeDeadlineMs = 12_750

export const wanTimeoutRangeMs = { min: 15_000, max: 60_000 } as const

/**
 * Returns the failure-detection timeout of a WAN link. It covers the tolerated outage, 3 s to
 * notice that the outage is over, and the round trips for a new connection and a sync.
 */
export function wanTimeoutMs(roundTripMs: number): number {
  const neededMs = toleratedOutageMs + 3000 + (handshakeRoundTrips + 4) * roundTripMs
  return Math.min(wanTimeoutRangeMs.max, Math.max(wanTimeoutRangeMs.min, neededMs))
}

export type Distance =
  | { readonly kind: 'near' }
  /** The member is across a WAN link, which has the given failure-detection timeout. */
  | { readonly kind: 'far'; readonly timeoutMs: number }

export interface Timeouts {
  /**
   * Silence after which this node pings a connected member, or polls the relay of an unconnected
   * member.
   */
  readonly probeAfterMs: number
  /** Interval between polls of the member's relay. */
  readonly pollIntervalMs: number
  /** Silence after which the member becomes suspect. */
  readonly suspectAfterMs: number
  /** How long a ping may go unacknowledged before the member becomes suspect. */
  readonly ackTimeoutMs: number
  /** How long a suspect member has to refute the suspicion before it is declared dead. */
  readonly refuteTimeoutMs: number
  /** Minimum silence before the member can be declared dead. */
  readonly minDeadAfterMs: number
  /** How long a connection may be silent before it is closed and redialled. */
  readonly reconnectAfterMs: number
  /** Nominal silence after which the member is dead. The `members` command shows this value. */
  readonly deadAfterMs: number
  /**
   * Extra time for a restarting member, on top of the time that it announced, so that its link can
   * be measured again.
   */
  readonly restartGraceMs: number
  /**
   * Extra time for a member behind a WAN outage. Its last evidence can predate the outage by one
   * heartbeat, and the next dial can be up to a second away.
   */
  readonly outageGraceMs: number
}

interface TimeoutInputs {
  /** The heartbeat interval that the member has announced. */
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
 * Returns the timeouts for a near (LAN) member. In units of `heartbeatMs`: a ring neighbour pings
 * the member within 0.5, waits 0.8 for the ack, and allows 1.65 for a refutation. A failure is
 * therefore detected in less than 3, while a pause of 2 is tolerated.
 *
 * If the member's ring neighbours are silent too, it is dead after 1.8 of its own heartbeat
 * intervals + 0.4 + 2.45. A relayed member is dead after 2.5 of its intervals + 1.65.
 *
 * Without gossip forwarding, each relay delays the evidence by `pollIntervalMs`. Five such delays
 * fit between `probeAfterMs` and `suspectAfterMs`, which supports a network diameter of 6.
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
 * Returns the timeouts for a far (WAN) member, which is suspect after half of the link's timeout
 * and dead after all of it.
 *
 * TCP doubles its retransmission delay, so after a 5 s outage on a link with 2 s of latency, the
 * old connection can resume as late as 12.5 s after the outage began. The connection is replaced
 * only after that, which still leaves time for a new handshake after a 10 s outage.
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
