/**
 * The line of a virtual site, and TCP over it: delay, a rate with a buffer, and outages after which
 * lost packets are sent again ever later.
 */
import type { VirtualClock } from './virtual-clock.ts'

export interface LineOptions {
  /** The round-trip time of the idle link. Default 40. */
  readonly roundTripMs?: number
  /** In each direction. Default: any. */
  readonly kbitPerSecond?: number
  /** How long a packet can wait in the queue of the link. Default 300. */
  readonly bufferMs?: number
  /** Its servers can connect with others, and others cannot connect with them. Default false. */
  readonly nat?: boolean
}

const packetSize = { payloadBytes: 1400, headerBytes: 100 }
/** TCP sends a lost packet again after a round trip and this time, and then doubles the pause. */
const retransmitDelayMs = 200

/**
 * The WAN link that connects the servers of a site with all others. `VirtualLan.line` makes it.
 *
 * @example
 * ```ts
 * import { VirtualCluster } from 'lampfield/testing'
 *
 * const cluster = new VirtualCluster({ seed: 1 })
 * const line = cluster.hub.line(['server2'], { roundTripMs: 60, kbitPerSecond: 1000, nat: true })
 * const [office] = await cluster.add(1)
 * await cluster.add(1, { peers: ['server1'] })
 * await cluster.pass(5000)
 * line.isOut = true
 * await cluster.pass(10_000)
 * console.log(office!.node.members().map(({ distance, status }) => `${distance} ${status}`))
 * ```
 */
export class VirtualLine {
  /** No packet passes. */
  isOut = false
  /** A backup fills the buffer of the upload. */
  isFull = false
  /** It is added to the round trip. */
  delayMs = 0
  /** The bytes that it has carried in both directions, with the headers of packets. */
  bytes = 0
  readonly roundTripMs: number
  readonly nat: boolean
  readonly #bytesPerMs: number
  readonly #bufferMs: number
  readonly #busyUntil = { up: 0, down: 0 }

  constructor({
    roundTripMs = 40,
    kbitPerSecond = Number.POSITIVE_INFINITY,
    bufferMs = 300,
    nat = false,
  }: LineOptions) {
    this.roundTripMs = roundTripMs
    this.nat = nat
    this.#bytesPerMs = kbitPerSecond / 8
    this.#bufferMs = bufferMs
  }

  /** @internal From when on the buffer has room for a packet. */
  bufferFreeAt(direction: Direction): number {
    return this.#busyUntil[direction] - this.#bufferMs
  }

  /** @internal Takes a packet now, and returns how long it needs. */
  transmitPacket(direction: Direction, bytes: number, now: number): number {
    this.bytes += bytes
    this.#busyUntil[direction] =
      Math.max(now, this.#busyUntil[direction]) + bytes / this.#bytesPerMs
    return (
      this.#busyUntil[direction] -
      now +
      (this.roundTripMs + this.delayMs) / 2 +
      (this.isFull && direction === 'up' ? this.#bufferMs : 0)
    )
  }
}

type Direction = 'up' | 'down'
/** The lines between two hosts, in the direction of the packets. */
export type Route = readonly (readonly [VirtualLine, Direction])[]

interface Packet {
  readonly bytes: number
  readonly onArrival: () => void
}

/**
 * @internal One direction of a TCP connection over lines. All arrives in order, until the pipe is
 * closed.
 */
export class TcpPipe {
  /** Packets that have not arrived. The first `#sentCount` of them are on their way. */
  #packets: Packet[] = []
  #inFlightCount = 0
  #lastArrivalAt = 0
  #isWaiting = false
  /** Grows when the packets on their way are lost. */
  #generation = 0
  #consecutiveLosses = 0

  constructor(
    readonly clock: VirtualClock,
    readonly route: Route,
    readonly isPartitioned: () => boolean,
    /** Called for each packet that arrives. */
    readonly onData: () => void,
  ) {}

  send(bytes: number, onArrival: () => void): void {
    for (
      let remainingBytes = bytes;
      remainingBytes > packetSize.payloadBytes;
      remainingBytes -= packetSize.payloadBytes
    ) {
      this.#packets.push({ bytes: packetSize.payloadBytes, onArrival() {} })
    }
    this.#packets.push({ bytes: bytes % packetSize.payloadBytes, onArrival })
    this.#transmit()
  }

  close(): void {
    this.#packets = []
    this.#inFlightCount = 0
    this.#generation += 1
  }

  #transmit(): void {
    while (!this.#isWaiting && this.#inFlightCount < this.#packets.length) {
      const now = this.clock.now()
      const bufferFreeAt = Math.max(
        ...this.route.map(([wanLink, direction]) => wanLink.bufferFreeAt(direction)),
      )
      if (bufferFreeAt > now + 0.001) return this.#transmitAfter(bufferFreeAt - now)
      const bytes = this.#packets[this.#inFlightCount]!.bytes + packetSize.headerBytes
      this.#inFlightCount += 1
      this.#lastArrivalAt = Math.max(
        this.#lastArrivalAt,
        now +
          this.route.reduce(
            (ms, [wanLink, direction]) => ms + wanLink.transmitPacket(direction, bytes, now),
            0,
          ),
      )
      const generation = this.#generation
      this.clock.after(
        this.#lastArrivalAt - now,
        () => generation === this.#generation && this.#onPacketArrival(),
      )
    }
  }

  #onPacketArrival(): void {
    if (this.isPartitioned() || this.route.some(([wanLink]) => wanLink.isOut)) {
      const roundTripMs = this.route.reduce(
        (ms, [wanLink]) => ms + wanLink.roundTripMs + wanLink.delayMs,
        0,
      )
      this.#inFlightCount = 0
      this.#lastArrivalAt = 0
      this.#generation += 1
      this.#consecutiveLosses += 1
      return this.#transmitAfter(
        (roundTripMs + retransmitDelayMs) * 2 ** (this.#consecutiveLosses - 1),
      )
    }
    const { onArrival } = this.#packets.shift()!
    this.#inFlightCount -= 1
    this.#consecutiveLosses = 0
    this.onData()
    onArrival()
  }

  #transmitAfter(ms: number): void {
    if (this.#isWaiting) return
    this.#isWaiting = true
    this.clock.after(ms, () => {
      this.#isWaiting = false
      this.#transmit()
    })
  }
}
