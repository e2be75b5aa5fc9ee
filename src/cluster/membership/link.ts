/** What pings have shown of the line to a member: whether the member is near or far, and how slow the line is now. */
import { handshakeTrips, limits } from '../network/limits.ts'

/** The first pings follow each other soon, and decide whether the member is near. The later ones follow the round trip of a far one. */
const pings = { deciding: 10, laterMs: 2000 }
/** No local network is as slow as this. */
const distantMs = 100
/** The round trip is the longest of so many. */
const samplesMax = 3

export class Link {
  /** Its round trip has been shorter than any line allows. This is final, and it needs no more pings. */
  isNear: boolean
  /** When bytes and when an ack arrived last. */
  dataAt = 0
  ackAt = 0
  #pingDueAt = 0
  /** When the oldest ping without an ack was sent. */
  #pingedAt: number | undefined
  #samples: number[]
  #ackCount = 0
  #hasBeenQuick: boolean

  /** A network that does not tell how long the handshake took has only near members. */
  constructor(handshakeMs = 0) {
    this.#samples = [handshakeMs / handshakeTrips]
    this.isNear = this.roundTripMs < limits.nearMs
    this.#hasBeenQuick = this.roundTripMs < distantMs
  }

  get roundTripMs(): number {
    return Math.max(...this.#samples)
  }

  /** After a quick handshake a member counts as near until the pings have decided. */
  get isFar(): boolean {
    return !this.isNear && (!this.#hasBeenQuick || this.#ackCount >= pings.deciding)
  }

  opened(now: number): void {
    ;[this.dataAt, this.#pingDueAt, this.#pingedAt] = [now, now, undefined]
  }

  get pingDueAt(): number {
    return this.isNear ? Number.POSITIVE_INFINITY : this.#pingDueAt
  }

  /** Whether a ping is due, which the caller then sends. */
  takePing(now: number): boolean {
    if (now < this.pingDueAt) return false
    this.#pingDueAt = now + pings.laterMs
    this.#pingedAt ??= now
    return true
  }

  acked(roundTripMs: number, now: number): void {
    this.#ackCount += 1
    this.isNear ||= roundTripMs < limits.nearMs
    // A quick ack shows that the queue is empty, and that the slow ones before it waited for the end of an outage or a transfer.
    const isSlow = limits.silenceMs(roundTripMs) > limits.silenceMs(0)
    this.#samples = [roundTripMs, ...this.#samples.slice(0, isSlow ? samplesMax - 1 : 0)]
    ;[this.dataAt, this.ackAt, this.#pingedAt] = [now, now, undefined]
    // Where handshake and ack were slow, the next ping would add to the queue or the load that has delayed them.
    const pauseMs = this.#hasBeenQuick || roundTripMs < distantMs ? 0 : Math.min(pings.laterMs, 3 * roundTripMs)
    if (this.#ackCount < pings.deciding) this.#pingDueAt = now + pauseMs
  }

  /** Bytes that arrive while an ack is missing stood before it in the queue. So the round trip is at least as long. */
  received(now: number): void {
    this.dataAt = now
    this.#samples[0] = Math.max(this.#samples[0]!, now - (this.#pingedAt ?? now))
    if (this.roundTripMs > 4 * distantMs) this.#hasBeenQuick = false
  }
}
