/**
 * All timeouts of the failure detector, as one pure function. The times of the manual follow from
 * it.
 */
import { handshakeTrips } from '../network/limits.ts'

/**
 * Each node pings the next two near members on a ring so often, and they ping it when its ping is
 * late. Multiples of `heartbeatMs`.
 */
export const ring = { neighbours: 2, ping: 0.4, late: 0.5 } as const

/**
 * The longest outage of a WAN link that changes no state, and when TCP has resumed a connection at
 * the latest after a shorter one with delay.
 */
const [outageMs, resumedMs] = [10_000, 12_750]

/**
 * The timeout of a WAN link: an outage, 3 s to notice its end, and a new connection with a sync.
 * From 15 to 60 s.
 */
export const lineMs = (roundTripMs: number): number =>
  Math.min(60_000, Math.max(15_000, outageMs + 3000 + (handshakeTrips + 4) * roundTripMs))

export interface Timeouts {
  /**
   * After so much silence this node asks: it pings a connected member, and syncs with the relay of
   * another one each `repeatMs`.
   */
  readonly askMs: number
  readonly repeatMs: number
  /** A member is suspect after so much silence, or so long after a ping without an ack. */
  readonly quietMs: number
  readonly ackMs: number
  /**
   * From the suspicion to death, which also needs `leastMs` of silence. A silent connection is
   * replaced after `closeMs`.
   */
  readonly refuteMs: number
  readonly leastMs: number
  readonly closeMs: number
  /** What `members` shows: a silent member is dead after this time at the latest. */
  readonly silenceMs: number
  /**
   * A member that restarts gets this time beside that which it asked for, to find out anew how slow
   * its link is.
   */
  readonly returnMs: number
  /**
   * Added behind an outage: the member's evidence can be a heartbeat older than the outage, and the
   * next dial a second away.
   */
  readonly graceMs: number
}

/**
 * `nextMs` is the interval of the member's heartbeats, which grows with the cluster. `farMs` is the
 * timeout of its WAN link, and 0 if it is near.
 *
 * - Near, in heartbeats: the ring pings it within 0.5, and it is dead 0.8 + 1.65 later, which is
 *   less than 3. A pause of 2 is survived.
 * - Near, and its ring neighbours are silent too: dead after 1.8 intervals + 0.4 + 2.45, or after
 *   2.5 intervals + 1.65 if it is relayed.
 * - Far: suspect after half of `farMs`, and dead after the whole. TCP doubles its pauses, so the
 *   old connection can resume as late as 12.5 s into an outage of 5 s with 2 s of delay. It is
 *   replaced after that, which leaves time for a handshake after an outage of 10 s.
 * - Without forwarding, each relay delays the evidence by `repeatMs`. Five of them fit between
 *   `askMs` and `quietMs`: a diameter of 6.
 */
export function timeouts(
  heartbeatMs: number,
  { nextMs, isConnected }: { nextMs: number; isConnected: boolean },
  farMs: number,
): Timeouts {
  const [askMs, quietMs] = isConnected ? [1.8 * nextMs, 3.9 * nextMs] : [1.2 * nextMs, 2.5 * nextMs]
  const silenceMs = Math.max(farMs, 3 * heartbeatMs)
  if (farMs === 0) {
    const [repeatMs, ackMs, refuteMs] = [0.2 * heartbeatMs, 0.8 * heartbeatMs, 1.65 * heartbeatMs]
    return {
      askMs,
      repeatMs,
      quietMs,
      ackMs,
      refuteMs,
      leastMs: 0,
      closeMs: ackMs + refuteMs,
      silenceMs,
      returnMs: 0,
      graceMs: 0,
    }
  }
  const halfMs = silenceMs / 2
  return {
    askMs: askMs + farMs / 10,
    repeatMs: farMs / 30,
    quietMs: isConnected ? halfMs : Math.max(quietMs, halfMs + nextMs - heartbeatMs),
    ackMs: halfMs,
    refuteMs: halfMs,
    leastMs: silenceMs,
    closeMs: Math.max(resumedMs, halfMs),
    silenceMs,
    returnMs: 2 * silenceMs,
    graceMs: heartbeatMs + 1000,
  }
}
