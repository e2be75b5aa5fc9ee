/**
 * Simulates, for tests with a `VirtualCluster`, a site's WAN link and the TCP connections that
 * cross it: latency, limited bandwidth with a buffer, and outages that cause retransmission with
 * exponential backoff.
 */
import type { VirtualClock } from './virtual-clock.ts'

/** Options for a simulated WAN link. See `VirtualLan.line`. */
export interface LineOptions {
  /** The round-trip time of the idle link, in milliseconds. Default: `40`. */
  readonly roundTripMs?: number
  /** The bandwidth in each direction. Default: unlimited. */
  readonly kbitPerSecond?: number
  /**
   * The size of the link's buffer, as the longest time in milliseconds that a packet can be queued.
   * Default: `300`.
   */
  readonly bufferMs?: number
  /**
   * Whether the site is behind NAT, so that its servers can open connections to other sites but
   * cannot accept connections from them. Default: `false`.
   */
  readonly nat?: boolean
}

const packetSize = { payloadBytes: 1400, headerBytes: 100 }
/**
 * Simulated TCP retransmits a lost packet after one round trip plus this delay, and doubles the
 * wait after each further loss.
 */
const retransmitDelayMs = 200

/**
 * A simulated WAN link that connects the servers of one site to all other servers. Create one with
 * `VirtualLan.line`.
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
  /** Set to `true` to simulate an outage, during which the link drops all packets. */
  isOut = false
  /**
   * Set to `true` to simulate a saturated uplink, as during a backup. Every packet that leaves the
   * site is then delayed by an extra `bufferMs`.
   */
  isFull = false
  /** Extra latency in milliseconds, which is added to the round-trip time. */
  delayMs = 0
  /** The total bytes that the link has carried in both directions, including packet headers. */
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

  /** @internal Returns the earliest time at which the link's buffer has room for another packet. */
  bufferFreeAt(direction: Direction): number {
    return this.#busyUntil[direction] - this.#bufferMs
  }

  /**
   * @internal Queues a packet on the link, and returns the milliseconds until it reaches the other
   * end.
   */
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
/** The WAN links that a packet crosses between two hosts, each with the direction of travel. */
export type Route = readonly (readonly [VirtualLine, Direction])[]

interface Packet {
  readonly bytes: number
  readonly onArrival: () => void
}

/**
 * @internal One direction of a simulated TCP connection across WAN links. All data is delivered in
 * order, until the pipe is closed.
 */
export class TcpPipe {
  /** The packets that have not arrived yet. The first `#inFlightCount` of them are in flight. */
  #packets: Packet[] = []
  #inFlightCount = 0
  #lastArrivalAt = 0
  #isTransmitScheduled = false
  /**
   * Incremented when the packets in flight are lost or the pipe is closed. Each packet's arrival
   * timer remembers the generation, and does nothing if the generation has changed.
   */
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
    while (!this.#isTransmitScheduled && this.#inFlightCount < this.#packets.length) {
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
    if (this.#isTransmitScheduled) return
    this.#isTransmitScheduled = true
    this.clock.after(ms, () => {
      this.#isTransmitScheduled = false
      this.#transmit()
    })
  }
}
