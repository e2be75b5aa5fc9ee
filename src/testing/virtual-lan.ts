/** The virtual network, with cuts, packet loss, suspended hosts and lines between sites. */
import type { NetworkHandlers } from '../cluster/network/network.ts'
import { invalidArgument } from '../model/error.ts'
import type { VirtualClock } from './virtual-clock.ts'
import { VirtualLine, type LineOptions, type Route } from './virtual-line.ts'

/** After at most this time, each end of a connection notices a partition. */
const maxPartitionDetectionMs = 4000
const partitionRetryIntervalMs = 400
/** TCP sends a lost packet again after this time. */
const retransmitDelayMs = 200

/** @internal What the network knows of a node on it. */
export interface NetworkEndpoint {
  readonly name: string
  readonly peer: string
  readonly handlers: NetworkHandlers | undefined
  addresses(): string[]
  isConnected(to: NetworkEndpoint): boolean
  dropConnection(to: NetworkEndpoint): void
}

/**
 * The network of a virtual cluster. Connections deliver messages in order or lose them. A partition
 * stops messages at once, and each end notices it at a different time.
 */
export class VirtualLan {
  readonly #hosts = new Map<string, VirtualHost>()
  /** The directions that lose all packets, and those in which no connection can be opened. */
  readonly #partitionedPaths = new Set<string>()
  readonly #firewalledPaths = new Set<string>()
  readonly #lastDeliveryAtByPath = new Map<string, number>()
  readonly #wanLinksByHost = new Map<string, VirtualLine>()
  #loss = 0
  #messageCount = 0
  /** When the loss or a partition changed last. */
  changedAt = 0
  /**
   * @internal Without forwarding, a published message reaches only the neighbours of its author.
   */
  isForwarding = true
  /**
   * @internal Gossipsub grafts peers until its mesh has this many, and forwards on the links that
   * either end has grafted.
   */
  meshSize = 6

  constructor(
    readonly clock: VirtualClock,
    readonly random: () => number,
  ) {}

  /**
   * Makes these hosts a site behind a WAN link. Call it before they start. Multicast does not cross
   * the link, so one side needs the option `peers`, such as `['server1']`. All other hosts stay on
   * one network.
   */
  line(hosts: readonly string[], options: LineOptions = {}): VirtualLine {
    const wanLink = new VirtualLine(options)
    for (const host of hosts) this.#wanLinksByHost.set(host, wanLink)
    return wanLink
  }

  /** @internal Empty within a site. */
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
   * Drops all packets between two hosts. With `oneWay`, packets from `b` still reach `a`, until the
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
   * Drops all packets between the groups. Hosts that are not named form another group. Throws
   * `invalid-argument` for an unknown name.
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

  /** Ends all partitions. */
  heal(): void {
    this.changedAt = this.clock.now()
    this.#partitionedPaths.clear()
    for (const { network } of this.#hosts.values()) {
      if (network !== undefined) this.announce(network)
    }
  }

  isCut(a: string, b: string): boolean {
    return this.dropsPackets(a, b) || this.dropsPackets(b, a)
  }

  /** @internal */
  dropsPackets(from: string, to: string): boolean {
    return this.#partitionedPaths.size > 0 && this.#partitionedPaths.has(pathKeyOf(from, to))
  }

  /**
   * From now on one host cannot open connections to another. Open ones stay, and `heal` does not
   * change it.
   */
  firewall(from: string, to: string): void {
    this.#firewalledPaths.add(pathKeyOf(from, to))
  }

  /** @internal */
  hasFirewall(from: string, to: string): boolean {
    return this.#firewalledPaths.size > 0 && this.#firewalledPaths.has(pathKeyOf(from, to))
  }

  /**
   * The share of packets that are lost, from 0 to 1. A published message is lost with its packet,
   * and everything else arrives later.
   */
  get loss(): number {
    return this.#loss
  }

  set loss(share: number) {
    this.changedAt = this.clock.now()
    this.#loss = share
  }

  /** Suspends a host as SIGSTOP does: nothing runs there, and messages wait. */
  pause(name: string): void {
    this.host(name).pause()
  }

  resume(name: string): void {
    this.host(name).resume()
  }

  /** @internal */
  host(name: string): VirtualHost {
    const host = this.#hosts.get(name) ?? new VirtualHost(this.clock)
    this.#hosts.set(name, host)
    return host
  }

  /** @internal Multicast DNS. */
  announce(network: NetworkEndpoint): void {
    for (const { network: other } of this.#hosts.values()) {
      if (other === undefined || other === network || this.isCut(network.name, other.name)) continue
      if (this.route(network.name, other.name).length > 0) continue
      this.deliver(network, other, () =>
        other.handlers?.onDiscover(network.peer, network.addresses()),
      )
      this.deliver(other, network, () =>
        network.handlers?.onDiscover(other.peer, other.addresses()),
      )
    }
  }

  /** @internal With `onLost` it is sent again after a short cut, as TCP does. */
  deliver(
    from: NetworkEndpoint,
    to: NetworkEndpoint,
    onArrival: () => void,
    onLost?: () => void,
  ): void {
    const path = pathKeyOf(from.name, to.name)
    const lossDelayMs =
      onLost !== undefined && this.#loss > 0 && this.random() < this.#loss ? retransmitDelayMs : 0
    const deliverAt = Math.max(
      this.#lastDeliveryAtByPath.get(path) ?? 0,
      this.clock.now() + lossDelayMs + 0.2 + this.random() * (this.#loss > 0 ? 20 : 2),
    )
    this.#lastDeliveryAtByPath.set(path, deliverAt)
    const send = (): void => {
      if (!this.dropsPackets(from.name, to.name)) return this.host(to.name).run(onArrival)
      if (onLost === undefined) return
      if (from.isConnected(to) && to.isConnected(from)) {
        this.clock.after(partitionRetryIntervalMs, send)
      } else onLost()
    }
    this.clock.after(deliverAt - this.clock.now(), send)
  }

  /** @internal */
  nextMessageId(): number {
    this.#messageCount += 1
    return this.#messageCount
  }
}

const pathKeyOf = (from: string, to: string): string => `${from}>${to}`

/** One computer: it runs at most one node. */
class VirtualHost {
  network: NetworkEndpoint | undefined
  /** After a power failure it answers no packet. */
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
