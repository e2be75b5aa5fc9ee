/**
 * What pings have shown of the link to a member: whether it is near or far, and its round trip. All
 * times are those of `Uptime`.
 */
import { handshakeRoundTrips, limits } from '../../network/limits.ts'
import { wanTimeoutMs, wanTimeoutRangeMs } from './timeouts.ts'

const never = Number.POSITIVE_INFINITY

/**
 * A far link is pinged at this interval. A new one is pinged more often, since load can make
 * the handshake of a near link slow.
 */
const farPingIntervalMs = 2000

/**
 * One quick ack makes a link near. It is far again when all acks are this slow for this long, since
 * load and loss delay only some.
 */
const slowAckThreshold = { roundTripMs: 500, durationMs: 3000 }

/** The round trip is the longest of this many samples. */
const maxSamples = 3

export class Link {
  isNear = false
  /** When any bytes arrived last. */
  lastDataAt = 0
  /** When the last published message of the member arrived. The heads in syncs do not count. */
  lastGossipAt = 0
  /** When the oldest ping without an ack was sent. */
  oldestUnackedPingAt: number = never
  pingDueAt: number = never
  #openedAt = 0
  #slowSince = never
  /** Round trips, the newest first. */
  #roundTripSamples: number[] = []

  get roundTripMs(): number {
    return Math.max(...this.#roundTripSamples)
  }

  onOpen(handshakeMs: number, now: number): void {
    const roundTripMs = handshakeMs / handshakeRoundTrips
    this.isNear =
      roundTripMs < (this.isNear ? slowAckThreshold.roundTripMs : limits.nearRoundTripMs)
    this.#addSample(roundTripMs)

    this.#openedAt = now
    this.lastDataAt = now
    this.lastGossipAt = now
    this.#slowSince = never
    this.oldestUnackedPingAt = never
    this.pingDueAt = this.isNear ? never : now
  }

  onPingSent(now: number): void {
    this.oldestUnackedPingAt = Math.min(this.oldestUnackedPingAt, now)

    const pingDelayMs = Math.min(farPingIntervalMs, this.roundTripMs + (now - this.#openedAt) / 2)
    this.pingDueAt = this.isNear ? never : now + pingDelayMs
  }

  onAck(roundTripMs: number, now: number): void {
    const isSlow = roundTripMs >= slowAckThreshold.roundTripMs
    this.#slowSince = isSlow ? Math.min(this.#slowSince, now) : never
    const staysNear = this.isNear && now < this.#slowSince + slowAckThreshold.durationMs
    this.isNear = roundTripMs < limits.nearRoundTripMs || staysNear

    // A quick ack shows that the queue is empty, and that the slow ones before it waited for the
    // end of an outage or a transfer.
    if (wanTimeoutMs(roundTripMs) === wanTimeoutRangeMs.min) this.#roundTripSamples = []
    this.#addSample(roundTripMs)

    this.oldestUnackedPingAt = never
    if (!this.isNear || isSlow) this.pingDueAt = Math.min(this.pingDueAt, now + farPingIntervalMs)
  }

  onData(now: number): void {
    this.lastDataAt = now
    if (this.isNear) {
      this.oldestUnackedPingAt = never
      return
    }

    // Bytes that arrive while an ack is missing were queued before it. So the round trip is at
    // least as long.
    this.#roundTripSamples[0] = Math.max(
      this.#roundTripSamples[0] ?? 0,
      now - this.oldestUnackedPingAt,
    )
  }

  #addSample(roundTripMs: number): void {
    this.#roundTripSamples = [roundTripMs, ...this.#roundTripSamples].slice(0, maxSamples)
  }
}
