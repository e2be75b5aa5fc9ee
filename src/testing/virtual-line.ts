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

const packet = { payloadBytes: 1400, headerBytes: 100 }
/** TCP sends a lost packet again after a round trip and this time, and then doubles the pause. */
const repeatMs = 200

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
  roomAt(way: Way): number {
    return this.#busyUntil[way] - this.#bufferMs
  }

  /** @internal Takes a packet now, and returns how long it needs. */
  carry(way: Way, bytes: number, now: number): number {
    this.bytes += bytes
    this.#busyUntil[way] = Math.max(now, this.#busyUntil[way]) + bytes / this.#bytesPerMs
    return (
      this.#busyUntil[way] -
      now +
      (this.roundTripMs + this.delayMs) / 2 +
      (this.isFull && way === 'up' ? this.#bufferMs : 0)
    )
  }
}

type Way = 'up' | 'down'
/** The lines between two hosts, in the direction of the packets. */
export type Route = readonly (readonly [VirtualLine, Way])[]

interface Packet {
  readonly bytes: number
  readonly arrive: () => void
}

/**
 * @internal One direction of a TCP connection over lines. All arrives in order, until the pipe is
 * closed.
 */
export class Pipe {
  /** Packets that have not arrived. The first `#sentCount` of them are on their way. */
  #packets: Packet[] = []
  #sentCount = 0
  #arrivesAt = 0
  #isWaiting = false
  /** Grows when the packets on their way are lost. */
  #round = 0
  #losses = 0

  constructor(
    readonly clock: VirtualClock,
    readonly route: Route,
    readonly isCut: () => boolean,
    /** Called for each packet that arrives. */
    readonly onData: () => void,
  ) {}

  send(bytes: number, arrive: () => void): void {
    for (let left = bytes; left > packet.payloadBytes; left -= packet.payloadBytes) {
      this.#packets.push({ bytes: packet.payloadBytes, arrive() {} })
    }
    this.#packets.push({ bytes: bytes % packet.payloadBytes, arrive })
    this.#transmit()
  }

  close(): void {
    this.#packets = []
    this.#sentCount = 0
    this.#round += 1
  }

  #transmit(): void {
    while (!this.#isWaiting && this.#sentCount < this.#packets.length) {
      const now = this.clock.now()
      const roomAt = Math.max(...this.route.map(([line, way]) => line.roomAt(way)))
      if (roomAt > now + 0.001) return this.#wait(roomAt - now)
      const bytes = this.#packets[this.#sentCount]!.bytes + packet.headerBytes
      this.#sentCount += 1
      this.#arrivesAt = Math.max(
        this.#arrivesAt,
        now + this.route.reduce((ms, [line, way]) => ms + line.carry(way, bytes, now), 0),
      )
      const round = this.#round
      this.clock.after(this.#arrivesAt - now, () => round === this.#round && this.#arrive())
    }
  }

  #arrive(): void {
    if (this.isCut() || this.route.some(([line]) => line.isOut)) {
      const roundTripMs = this.route.reduce((ms, [line]) => ms + line.roundTripMs + line.delayMs, 0)
      this.#sentCount = 0
      this.#arrivesAt = 0
      this.#round += 1
      this.#losses += 1
      return this.#wait((roundTripMs + repeatMs) * 2 ** (this.#losses - 1))
    }
    const { arrive } = this.#packets.shift()!
    this.#sentCount -= 1
    this.#losses = 0
    this.onData()
    arrive()
  }

  #wait(ms: number): void {
    if (this.#isWaiting) return
    this.#isWaiting = true
    this.clock.after(ms, () => {
      this.#isWaiting = false
      this.#transmit()
    })
  }
}
