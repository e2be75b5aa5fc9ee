/**
 * What pings have shown of the link to a member: whether it is near or far, and its round trip. All
 * times are those of `Uptime`.
 */
import { handshakeTrips, limits } from '../../network/limits.ts'
import { wanTimeoutMs, wanTimeoutRangeMs } from './timeouts.ts'

const never = Number.POSITIVE_INFINITY

/**
 * A far link is pinged at this interval. A new one is pinged more often, since load can make
 * the handshake of a near link slow.
 */
const pingMs = 2000

/**
 * One quick ack makes a link near. It is far again when all acks are this slow for this long, since
 * load and loss delay only some.
 */
const slow = { roundTripMs: 500, forMs: 3000 }

/** The round trip is the longest of this many samples. */
const samplesMax = 3

export class Link {
  isNear = false
  /** When any bytes arrived last. */
  dataAt = 0
  /** When the last published message of the member arrived. The heads in syncs do not count. */
  gossipAt = 0
  /** When the oldest ping without an ack was sent. */
  pingedAt: number = never
  pingDueAt: number = never
  #openedAt = 0
  #slowSince = never
  /** Round trips, the newest first. */
  #samples: number[] = []

  get roundTripMs(): number {
    return Math.max(...this.#samples)
  }

  onOpen(handshakeMs: number, now: number): void {
    const roundTripMs = handshakeMs / handshakeTrips
    this.isNear = roundTripMs < (this.isNear ? slow.roundTripMs : limits.nearMs)
    this.#addSample(roundTripMs)

    this.#openedAt = now
    this.dataAt = now
    this.gossipAt = now
    this.#slowSince = never
    this.pingedAt = never
    this.pingDueAt = this.isNear ? never : now
  }

  onPingSent(now: number): void {
    this.pingedAt = Math.min(this.pingedAt, now)

    const pauseMs = Math.min(pingMs, this.roundTripMs + (now - this.#openedAt) / 2)
    this.pingDueAt = this.isNear ? never : now + pauseMs
  }

  onAck(roundTripMs: number, now: number): void {
    const isSlow = roundTripMs >= slow.roundTripMs
    this.#slowSince = isSlow ? Math.min(this.#slowSince, now) : never
    const staysNear = this.isNear && now < this.#slowSince + slow.forMs
    this.isNear = roundTripMs < limits.nearMs || staysNear

    // A quick ack shows that the queue is empty, and that the slow ones before it waited for the
    // end of an outage or a transfer.
    if (wanTimeoutMs(roundTripMs) === wanTimeoutRangeMs.min) this.#samples = []
    this.#addSample(roundTripMs)

    this.pingedAt = never
    if (!this.isNear || isSlow) this.pingDueAt = Math.min(this.pingDueAt, now + pingMs)
  }

  onData(now: number): void {
    this.dataAt = now
    if (this.isNear) {
      this.pingedAt = never
      return
    }

    // Bytes that arrive while an ack is missing were queued before it. So the round trip is at
    // least as long.
    this.#samples[0] = Math.max(this.#samples[0] ?? 0, now - this.pingedAt)
  }

  #addSample(roundTripMs: number): void {
    this.#samples = [roundTripMs, ...this.#samples].slice(0, samplesMax)
  }
}
