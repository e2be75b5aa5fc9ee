/**
 * The simulated network that all servers of a `VirtualCluster` share. Tests use it to inject
 * partitions and packet loss, to suspend hosts, and to place hosts behind WAN links.
 */
import type { NetworkHandlers } from '../cluster/network/network.ts'
import { invalidArgument } from '../model/error.ts'
import type { VirtualClock } from './virtual-clock.ts'
import { VirtualLine, type LineOptions, type Route } from './virtual-line.ts'

/**
 * The longest time that a node takes to notice that a partition has broken one of its LAN
 * connections. Each end of the connection picks its own random delay up to this limit.
 */
const maxPartitionDetectionMs = 4000
const partitionRetryIntervalMs = 400
/** The delay before simulated TCP retransmits a lost packet. */
const retransmitDelayMs = 200
/** The interval between the periodic mDNS announcements of a real node. */
const announcementIntervalMs = 5000

/** @internal The interface through which the simulated network accesses an attached node. */
export interface NetworkEndpoint {
  readonly name: string
  readonly peer: string
  readonly handlers: NetworkHandlers | undefined
  addresses(): string[]
  isConnected(to: NetworkEndpoint): boolean
  dropConnection(to: NetworkEndpoint): void
}

/**
 * The simulated network of a `VirtualCluster`. Connections may lose messages, but never reorder
 * them. A partition blocks messages immediately, but the two ends of a connection notice the
 * partition at different times.
 */
export class VirtualLan {
  readonly #hosts = new Map<string, VirtualHost>()
  /** The directed paths (`from>to`) on which all packets are dropped. */
  readonly #partitionedPaths = new Set<string>()
  /** The directed paths (`from>to`) on which no new connection can be opened. */
  readonly #firewalledPaths = new Set<string>()
  readonly #lastDeliveryAtByPath = new Map<string, number>()
  readonly #wanLinksByHost = new Map<string, VirtualLine>()
  #packetLossRate = 0
  #messageCount = 0
  /** The virtual time of the last change to `loss` or to the partitions. */
  changedAt = 0
  /**
   * @internal Whether nodes forward the gossip that they receive. If false, a message only reaches
   * its author's neighbours.
   */
  isForwarding = true
  /**
   * @internal The target size of each node's gossipsub mesh, the set of peers to which the node
   * forwards messages. A node adds peers until its mesh has this many. Mesh membership is mutual,
   * so other nodes can make a mesh larger.
   */
  meshSize = 6
  /**
   * @internal Whether partitions are as silent as on a real network. A dial across one then waits
   * for its timeout, and `heal` tells no node that it has ended. By default the dial fails at once
   * and the nodes rediscover each other at once, which keeps tests short.
   */
  hasSilentPartitions = false
  /** @internal Whether multicast works within a site. */
  hasMulticast = true

  constructor(
    readonly clock: VirtualClock,
    readonly random: () => number,
  ) {}

  /**
   * Places the given hosts in a separate site behind a WAN link, and returns the link. All other
   * hosts stay on the same local network. Call this method before the hosts start. Multicast does
   * not cross the link, so one side needs the `peers` option, for example `['server1']`.
   */
  line(hosts: readonly string[], options: LineOptions = {}): VirtualLine {
    const wanLink = new VirtualLine(options)
    for (const host of hosts) this.#wanLinksByHost.set(host, wanLink)
    return wanLink
  }

  /**
   * @internal Returns the WAN links that a packet crosses between two hosts. The route is empty if
   * both are in the same site.
   */
  route(from: string, to: string): Route {
    const uplink = this.#wanLinksByHost.get(from)
    const downlink = this.#wanLinksByHost.get(to)
    return uplink === downlink
      ? []
      : [
          ...(uplink === undefined ? [] : [[uplink, 'up'] as const]),
          ...(downlink === undefined ? [] : [[downlink, 'down'] as const]),
        ]
  }

  /**
   * Drops all packets between two hosts. With `oneWay`, packets from `b` still reach `a` until the
   * connection times out.
   */
  cut(a: string, b: string, { oneWay = false }: { readonly oneWay?: boolean } = {}): void {
    this.changedAt = this.clock.now()
    this.#partitionedPaths.add(pathKeyOf(a, b))
    if (!oneWay) this.#partitionedPaths.add(pathKeyOf(b, a))
    const endpointA = this.host(a).network
    const endpointB = this.host(b).network
    if (endpointA === undefined || endpointB === undefined || this.route(a, b).length > 0) return
    this.clock.after(
      this.random() * maxPartitionDetectionMs,
      () => this.isCut(a, b) && this.host(a).run(() => endpointA.dropConnection(endpointB)),
    )
    this.clock.after(
      this.random() * maxPartitionDetectionMs,
      () => this.isCut(a, b) && this.host(b).run(() => endpointB.dropConnection(endpointA)),
    )
  }

  /**
   * Partitions the network by dropping all packets between the given groups of hosts. Hosts that
   * are not listed form one more group. Throws `invalid-argument` for an unknown host name.
   */
  partition(...groups: readonly (readonly string[])[]): void {
    const groupOf = (name: string): number => groups.findIndex((group) => group.includes(name))
    const names = [...this.#hosts.keys()]
    const unknownNames = groups.flat().filter((name) => !this.#hosts.has(name))
    if (unknownNames.length > 0) {
      throw invalidArgument(
        `there is no server ${unknownNames.map(String).join(', ')}: the servers are ${names.join(', ')}`,
      )
    }
    for (const a of names) {
      for (const b of names) if (a < b && groupOf(a) !== groupOf(b)) this.cut(a, b)
    }
  }

  /** Removes all partitions created by `cut` or `partition`. */
  heal(): void {
    this.changedAt = this.clock.now()
    this.#partitionedPaths.clear()
    for (const { network } of this.#hosts.values()) {
      if (network === undefined) continue
      if (this.hasSilentPartitions) this.#announceInTurn(network)
      else this.announce(network)
    }
  }

  /**
   * Simulates the next periodic announcement, through which nodes that started during a partition
   * first meet. On a real network, a node makes it only if it has no neighbour in its site with a
   * smaller peer ID.
   */
  #announceInTurn(network: NetworkEndpoint): void {
    const host = this.host(network.name)
    const announceIfDesignated = (): void => {
      const hasSmallerNeighbour = this.#othersInSiteOf(network).some(
        (other) => other.peer < network.peer && network.isConnected(other),
      )
      if (host.network !== network || hasSmallerNeighbour || !this.hasMulticast) return

      for (const other of this.#othersInSiteOf(network)) this.#reportDiscovery(network, other)
    }
    this.clock.after(this.random() * announcementIntervalMs, () => host.run(announceIfDesignated))
  }

  /** Returns whether packets between two hosts are dropped in at least one direction. */
  isCut(a: string, b: string): boolean {
    return this.drops(a, b) || this.drops(b, a)
  }

  /** @internal */
  drops(from: string, to: string): boolean {
    return this.#partitionedPaths.size > 0 && this.#partitionedPaths.has(pathKeyOf(from, to))
  }

  /**
   * Prevents the host `from` from opening new connections to the host `to`. Existing connections
   * stay open, and `heal` does not remove the rule.
   */
  firewall(from: string, to: string): void {
    this.#firewalledPaths.add(pathKeyOf(from, to))
  }

  /** @internal */
  hasFirewall(from: string, to: string): boolean {
    return this.#firewalledPaths.size > 0 && this.#firewalledPaths.has(pathKeyOf(from, to))
  }

  /**
   * The fraction of packets that are lost, from 0 to 1. Lost gossip (broadcast) messages are
   * dropped. Requests and pings arrive late on a LAN, and are unaffected on a WAN link.
   */
  get loss(): number {
    return this.#packetLossRate
  }

  set loss(share: number) {
    this.changedAt = this.clock.now()
    this.#packetLossRate = share
  }

  /**
   * Suspends a host, like SIGSTOP. Its timers and incoming messages are held back until you call
   * `resume`.
   */
  pause(name: string): void {
    this.host(name).pause()
  }

  /** Resumes a host that was suspended with `pause`. */
  resume(name: string): void {
    this.host(name).resume()
  }

  /** @internal */
  host(name: string): VirtualHost {
    const host = this.#hosts.get(name) ?? new VirtualHost(this.clock)
    this.#hosts.set(name, host)
    return host
  }

  /**
   * @internal Simulates multicast DNS: the node and all reachable nodes in its site discover each
   * other.
   */
  announce(network: NetworkEndpoint): void {
    if (!this.hasMulticast) return

    for (const other of this.#othersInSiteOf(network)) {
      this.#reportDiscovery(network, other)
      this.#reportDiscovery(other, network)
    }
  }

  /** Returns the other nodes in a node's site that no partition separates from it. */
  #othersInSiteOf(network: NetworkEndpoint): NetworkEndpoint[] {
    return [...this.#hosts.values()]
      .flatMap((host) => host.network ?? [])
      .filter((other) => other !== network && !this.isCut(network.name, other.name))
      .filter((other) => this.route(network.name, other.name).length === 0)
  }

  #reportDiscovery(announcer: NetworkEndpoint, listener: NetworkEndpoint): void {
    this.deliver(announcer, listener, () =>
      listener.handlers?.onDiscover(announcer.peer, announcer.addresses()),
    )
  }

  /**
   * @internal Delivers a message between two nodes on the same LAN, in order and after a small
   * random delay. Passing `onLost` makes delivery reliable, as with TCP: the message is
   * retransmitted despite packet loss and partitions. `onLost` is called if the connection closes
   * while a partition is blocking the message.
   */
  deliver(
    from: NetworkEndpoint,
    to: NetworkEndpoint,
    onArrival: () => void,
    onLost?: () => void,
  ): void {
    const path = pathKeyOf(from.name, to.name)
    const lossDelayMs =
      onLost !== undefined && this.#packetLossRate > 0 && this.random() < this.#packetLossRate
        ? retransmitDelayMs
        : 0
    const deliverAt = Math.max(
      this.#lastDeliveryAtByPath.get(path) ?? 0,
      this.clock.now() + lossDelayMs + 0.2 + this.random() * (this.#packetLossRate > 0 ? 20 : 2),
    )
    this.#lastDeliveryAtByPath.set(path, deliverAt)
    const send = (): void => {
      if (!this.drops(from.name, to.name)) return this.host(to.name).run(onArrival)
      if (onLost === undefined) return
      if (from.isConnected(to) && to.isConnected(from)) {
        this.clock.after(partitionRetryIntervalMs, send)
      } else onLost()
    }
    this.clock.after(deliverAt - this.clock.now(), send)
  }

  /** @internal */
  nextMessage(): number {
    this.#messageCount += 1
    return this.#messageCount
  }
}

const pathKeyOf = (from: string, to: string): string => `${from}>${to}`

/** A simulated machine, which runs at most one node at a time. */
class VirtualHost {
  network: NetworkEndpoint | undefined
  /**
   * Whether the host has had a power failure. A host without power responds to no packets from
   * across a WAN link, not even with a TCP reset.
   */
  isPoweredOff = false
  #deferredTasks: (() => void)[] | undefined

  constructor(readonly clock: VirtualClock) {}

  get isPaused(): boolean {
    return this.#deferredTasks !== undefined
  }

  pause(): void {
    this.#deferredTasks ??= []
  }

  resume(): void {
    const deferredTasks = this.#deferredTasks ?? []
    this.#deferredTasks = undefined
    for (const task of deferredTasks) task()
  }

  run(task: () => void): void {
    if (this.#deferredTasks === undefined) task()
    else this.#deferredTasks.push(task)
  }
}
