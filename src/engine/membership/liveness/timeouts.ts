/**
 * Computes how long a member may be silent before it is pinged, suspected or declared dead. These
 * timeouts depend on whether the member is near or far, and on whether it is a neighbour.
 * `verdict.ts` and `pings-and-polls.ts` apply them, and the detection times in the manual are derived from
 * them.
 */
import { handshakeRoundTrips } from '../../network/limits.ts'

/**
 * The nodes of a site form a ring ordered by peer ID. Each node pings the next two, once per
 * `intervalFactor` heartbeat intervals. If a node receives two pings from a peer within
 * `regularFactor` intervals, and then none within `lateFactor`, it pings that peer to check on it.
 *
 * `regularFactor` must stay below twice `lateFactor`, so that such checks never look regular.
 */
export const pingRing = {
  neighbourCount: 2,
  intervalFactor: 0.4,
  lateFactor: 0.5,
  regularFactor: 0.75,
} as const

/** The longest WAN outage that the cluster tolerates without declaring any member dead. */
const toleratedOutageMs = 10_000
/**
 * After a short outage on a high-latency link, TCP's retransmission backoff can keep a connection
 * silent for up to this long, counted from the start of the outage. A silent WAN connection is not
 * replaced any sooner. See `farTimeouts`.
 */
const tcpResumeDeadlineMs = 12_750

export const wanTimeoutRangeMs = { min: 15_000, max: 60_000 } as const

/**
 * Returns the failure-detection timeout of a WAN link, between 15 and 60 s. The timeout allows for
 * a 10 s outage, 3 s to notice that the outage is over, and the round trips needed to reconnect and
 * sync.
 */
export function wanTimeoutMs(roundTripMs: number): number {
  const neededMs = toleratedOutageMs + 3000 + (handshakeRoundTrips + 4) * roundTripMs
  return Math.min(wanTimeoutRangeMs.max, Math.max(wanTimeoutRangeMs.min, neededMs))
}

export type Distance =
  | { readonly kind: 'near' }
  /** `timeoutMs` is the failure-detection timeout of the WAN link to the member. */
  | { readonly kind: 'far'; readonly timeoutMs: number }

export interface Timeouts {
  /**
   * How long a member may be silent before this node checks on it. A neighbour is pinged. For any
   * other member, this node requests a newer heartbeat from the relay.
   */
  readonly overdueAfterMs: number
  /**
   * How often this node polls its neighbours while an unconnected member's heartbeat is overdue.
   */
  readonly pollIntervalMs: number
  /** Silence after which the member becomes suspect. */
  readonly suspectAfterMs: number
  /** How long a ping may go unacknowledged before the member becomes suspect. */
  readonly ackTimeoutMs: number
  /** How long a suspect member has to show a sign of life before it is declared dead. */
  readonly refuteTimeoutMs: number
  /** Minimum silence before the member can be declared dead. */
  readonly minDeadAfterMs: number
  /**
   * How long a connection may be silent before it is closed and redialled. On a LAN, the time runs
   * from the oldest unacknowledged ping.
   */
  readonly reconnectAfterMs: number
  /**
   * The nominal failure timeout: roughly how long a member can be silent before it is declared
   * dead. The `members` command shows this value.
   */
  readonly deadAfterMs: number
  /**
   * Extra time for a member to come back from a planned restart, on top of the time that it
   * announced. Applies only to a far member, whose new incarnation has to measure the slow link
   * again.
   */
  readonly restartGraceMs: number
  /**
   * Extra time before a member is declared dead, if a WAN outage between two other nodes has cut it
   * off. The member's last heartbeat can be one interval older than the outage, and redialling
   * after the outage can take another second.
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
 * Returns the timeouts for a near member. Times below are in heartbeat intervals.
 *
 * Normally, a peer pings the member within 0.5 intervals and waits 0.8 for the ack. The member is
 * then suspect for 1.65 before it is declared dead. A failure is therefore detected in under 3
 * intervals, while a pause of 2 is tolerated.
 *
 * The peers that ping the member may have failed too. This node then pings the member itself after
 * 1.8 intervals of silence, plus up to 0.4 until the next round of pings.
 *
 * A member that is not a neighbour is suspect after 2.5 intervals, and dead 1.65 later. Where
 * gossip is not forwarded, nodes poll their neighbours for its heartbeats, which adds
 * `pollIntervalMs` per hop. The timeouts leave room for five such delays, so members can be 6 hops
 * apart.
 */
function nearTimeouts(
  { heartbeatIntervalMs, isConnected }: TimeoutInputs,
  heartbeatMs: number,
): Timeouts {
  const ackTimeoutMs = 0.8 * heartbeatMs
  const refuteTimeoutMs = 1.65 * heartbeatMs
  return {
    overdueAfterMs: (isConnected ? 1.8 : 1.2) * heartbeatIntervalMs,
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
 * Returns the timeouts for a far member. The member is suspect after half of `linkTimeoutMs`, and
 * dead after all of it.
 *
 * A silent connection is not replaced for at least 12.75 s. TCP doubles its retransmission delay,
 * so a 5 s outage on a link with 2 s of latency can silence a healthy connection for 12.5 s. After
 * a 10 s outage, a replacement at 12.75 s can still finish its handshake in time.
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
    overdueAfterMs: near.overdueAfterMs + linkTimeoutMs / 10,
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
