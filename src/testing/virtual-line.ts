/**
 * Simulates, for tests with a `VirtualCluster`, a site's WAN link and its router: latency, limited
 * bandwidth with a buffer, outages, NAT and a firewall.
 */

/** Options for a simulated WAN link. See `VirtualLan.line`. */
export interface LineOptions {
  /** The round-trip time of the idle link, in milliseconds. Default: `40`. */
  readonly roundTripMs?: number | undefined
  /** The bandwidth in each direction. Default: unlimited. */
  readonly kbitPerSecond?: number | undefined
  /**
   * The size of the link's buffer, as the longest time in milliseconds that a packet can be queued.
   * Default: `300`.
   */
  readonly bufferMs?: number | undefined
  /**
   * Whether the site is behind NAT, so that its servers can open connections to other sites but
   * cannot accept connections from them. Default: `false`.
   */
  readonly nat?: boolean | undefined
}

/**
 * @internal What a firewall does with a packet. `reject` answers with the ICMP error "port
 * unreachable", which refuses a new connection but is ignored by an open one. `reset` answers with a
 * TCP reset, which also closes an open connection.
 */
export type FirewallAction = 'drop' | 'reject' | 'reset'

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
  /** @internal What happens to packets in both directions while `isOut` is true. */
  outage: FirewallAction = 'drop'
  /**
   * @internal What the router does with new connections from other sites, if it filters them. NAT
   * drops them by default. A forwarded port is exempt.
   */
  firewall: FirewallAction | undefined
  /**
   * @internal The host to which NAT forwards port 4001 of `publicIp`. A site with NAT whose only
   * host is named here is a cloud server behind 1:1 NAT.
   */
  forwardsTo: string | undefined
  /** @internal The address at which other sites see the hosts of this site, if it has NAT. */
  publicIp = ''
  /**
   * @internal When the router last forgot all connections, as it does when it restarts or gets a new
   * address. It drops their packets from then on, and answers those in the direction `resets` with a
   * TCP reset. New connections work.
   */
  forgotten: { readonly at: number; readonly resets?: Direction | undefined } | undefined
  /**
   * @internal How many other transfers use the link in each direction. They keep its buffer full, and
   * each takes as much bandwidth as the servers together.
   */
  competingFlows = 0
  /** @internal How many bytes an idle link passes without delay, as a traffic shaper does. */
  burstBytes = 0
  /**
   * @internal The next connection that fills the link sends nothing for this long, as when TCP loses
   * a packet several times.
   */
  nextStallMs = 0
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
    const bytesPerMs = this.#bytesPerMs / (1 + this.competingFlows)
    this.#busyUntil[direction] = Math.max(now, this.#busyUntil[direction]) + bytes / bytesPerMs

    const queuedMs = Math.max(0, this.#busyUntil[direction] - now - this.burstBytes / bytesPerMs)
    const isBufferFull = this.competingFlows > 0 || (this.isFull && direction === 'up')
    return queuedMs + (this.roundTripMs + this.delayMs) / 2 + (isBufferFull ? this.#bufferMs : 0)
  }
}

/** Packets that leave the site travel `up`. */
export type Direction = 'up' | 'down'
/** The WAN links that a packet crosses between two hosts, each with the direction of travel. */
export type Route = readonly (readonly [VirtualLine, Direction])[]
