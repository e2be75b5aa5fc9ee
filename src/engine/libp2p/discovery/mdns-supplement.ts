/**
 * Adds to mDNS discovery what the `@libp2p/mdns` library (see `mdns.ts`) cannot do:
 *
 * - using interfaces without the default route, a single chosen interface, or more than 20
 *   interfaces;
 * - announcing IPv6 and public addresses;
 * - helping to diagnose problems. Announcements include the cluster name, and repeat every few
 *   seconds, which distinguishes a firewalled server from a stopped one. An occupied mDNS port is
 *   detected.
 *
 * This module sends announcements in the library's format, and leaves queries to the library. Among
 * the connected nodes on a network, only the _designated announcer_, which has the smallest peer
 * ID, announces periodically.
 */
import { isDeepStrictEqual } from 'node:util'
import { peerIdFromString } from '@libp2p/peer-id'
import * as dns from 'dns-packet'
import type { Cancel } from '../../basics/abort.ts'
import { every, systemClock } from '../../basics/clock.ts'
import type { Telemetry } from '../../basics/telemetry.ts'
import { hostOf, isDialable, reachableAddresses } from '../../network/address.ts'
import { isOnNetworkOf, listInterfaces, type NetworkInterface } from '../../network/interfaces.ts'
import { isClusterName } from '../protocols.ts'
import { maxAddressesPerPacket, instanceNameOf } from './mdns.ts'
import { MulticastSocket, type SocketFamily } from './multicast-socket.ts'

const tickIntervalMs = 1000
/**
 * After startup or a change of network interfaces, a node announces itself on each of this many
 * ticks. One announcement is not enough, because servers that start together can miss each other's
 * first.
 */
const initialAnnouncementTicks = 2
/**
 * Interval between periodic announcements. A new server should receive an announcement before it
 * reports that it is isolated, which it does after 6 s.
 */
const announcementIntervalTicks = 5
/**
 * A node that has not announced itself for this long is forgotten, and is treated as new when it
 * announces again.
 */
const announcerExpiryMs = 12_000
const maxAnnouncers = 1000

const serviceTagPattern = /^_lampfield-[0-9a-f]{8}\._udp\.local$/
const addressRecordPattern = /^dnsaddr=(.+)\/p2p\/(\w{40,60})$/
const clusterPrefix = 'cluster='

export interface MdnsSupplementOptions {
  /** The mDNS service name that identifies this cluster. */
  readonly serviceTag: string
  readonly cluster: string
  readonly peer: string
  readonly telemetry: Telemetry
  /**
   * Returns this node's multiaddresses. The node announces itself only on interfaces that have one
   * of these addresses.
   */
  readonly addresses: () => readonly string[]
  readonly isConnected: (peer: string) => boolean
  /**
   * Whether the user restricted the node to specific interfaces. If so, packets from other networks
   * are ignored.
   */
  readonly isLimitedToInterfaces: boolean
  /** Called when a node of this cluster is found. */
  readonly onPeer: (peer: string, addresses: string[]) => void
  /**
   * Called when a server of another cluster is found. `cluster` is that cluster's name, or
   * undefined for a packet from `@libp2p/mdns`, which does not include the name.
   */
  readonly onOtherCluster: (host: string, cluster: string | undefined) => void
  /**
   * Called when another program has bound the mDNS port exclusively. This node can then still
   * announce itself, but cannot receive.
   */
  readonly onPortTaken: () => void
}

interface UsedInterface extends NetworkInterface {
  /** This node's multiaddresses on the interface. */
  readonly addresses: readonly string[]
}

interface Announcer {
  /** The IP addresses from which the node's announcements came. */
  readonly hosts: Set<string>
  readonly lastSeenAt: number
}

export class MdnsSupplement {
  readonly #sockets = new Map<SocketFamily, MulticastSocket>()
  /** The nodes that have announced themselves recently, by peer ID. */
  readonly #announcers = new Map<string, Announcer>()
  #interfaces: readonly UsedInterface[] = []
  /** Number of ticks since the network interfaces or the sockets last changed. */
  #ticksSinceInterfaceChange = 0
  #isAnswerDue = false
  #lastAnnouncedAt = Number.NEGATIVE_INFINITY
  /** Cancels the periodic tick. Undefined while discovery is stopped. */
  #cancelTicks: Cancel | undefined

  constructor(private readonly options: MdnsSupplementOptions) {}

  async start(): Promise<void> {
    this.#cancelTicks = every(systemClock, tickIntervalMs, () => {
      this.options.telemetry.runInBackground('mDNS discovery', this.#tick())
    })
    await this.#tick()
  }

  stop(): void {
    this.#cancelTicks?.()
    this.#cancelTicks = undefined

    for (const socket of this.#sockets.values()) socket.close()
    this.#sockets.clear()
  }

  async #tick(): Promise<void> {
    for (const family of ['udp4', 'udp6'] as const) {
      if (!this.#sockets.has(family)) await this.#openSocket(family)
    }
    this.#updateInterfaces()

    for (const [peer, { lastSeenAt }] of this.#announcers) {
      if (lastSeenAt < systemClock.now() - announcerExpiryMs) this.#announcers.delete(peer)
    }

    const isRepeatDue = this.#ticksSinceInterfaceChange % announcementIntervalTicks === 0
    if (this.#ticksSinceInterfaceChange < initialAnnouncementTicks) this.#announce(this.#interfaces)
    else if (this.#isAnswerDue || isRepeatDue) this.#announceIfDesignated()
  }

  async #openSocket(family: SocketFamily): Promise<void> {
    try {
      const socket = await MulticastSocket.open(family, {
        onPacket: (data, sender) => {
          try {
            this.#onPacket(data, sender)
          } catch (error) {
            this.options.telemetry.onBug(`an mDNS packet from ${sender}`, error)
          }
        },
        onPortTaken: this.options.onPortTaken,
        onError: (error) => this.options.telemetry.onFailure(`mDNS over ${family}`, error),
      })
      if (this.#cancelTicks === undefined) return socket.close()

      this.#sockets.set(family, socket)
      // Clear the list of network interfaces, so that the next update treats them all as new and
      // announces this node on the new socket.
      this.#interfaces = []
    } catch (error) {
      // The socket could not be opened, and the next tick retries. An unsupported address family is
      // not logged, because many machines have no IPv6.
      const isUnsupported = (error as NodeJS.ErrnoException).code === 'EAFNOSUPPORT'
      if (!isUnsupported) this.options.telemetry.onFailure(`opening mDNS over ${family}`, error)
    }
  }

  #updateInterfaces(): void {
    // List the interfaces first, because the node's addresses are derived from the latest listing.
    const allInterfaces = listInterfaces()
    const ownAddresses = this.options.addresses()
    const interfaces = allInterfaces.flatMap((iface) => {
      const hosts = iface.infos.map(({ address }) => address)
      // Keep the ports of each host together, so that a full packet does not omit a worker's own port.
      const addresses = [...new Set(ownAddresses.map(hostOf))]
        .filter((host) => hosts.includes(host))
        .flatMap((host) => ownAddresses.filter((address) => hostOf(address) === host))
      return addresses.length > 0 ? [{ ...iface, addresses }] : []
    })

    this.#ticksSinceInterfaceChange += 1
    if (isDeepStrictEqual(interfaces, this.#interfaces)) return

    this.#interfaces = interfaces
    this.#ticksSinceInterfaceChange = 0
    for (const socket of this.#sockets.values()) socket.closeOverflowSockets()
  }

  /**
   * Returns true unless a neighbour with a smaller peer ID announces on the interface's network.
   */
  #isDesignatedAnnouncerOn(iface: NetworkInterface): boolean {
    const { peer, isConnected } = this.options
    const smallerPeers = [...this.#announcers].filter(
      ([otherPeer]) => otherPeer < peer && isConnected(otherPeer),
    )
    const hosts = smallerPeers.flatMap(([, announcer]) => [...announcer.hosts])
    return !hosts.some((host) => isOnNetworkOf(iface, host))
  }

  /** To limit traffic, only the designated announcer repeats itself, and answers a new node. */
  #announceIfDesignated(): void {
    this.#announce(this.#interfaces.filter((iface) => this.#isDesignatedAnnouncerOn(iface)))
  }

  #announce(interfaces: readonly UsedInterface[]): void {
    this.#lastAnnouncedAt = systemClock.now()
    this.#isAnswerDue = false

    for (const socket of this.#sockets.values()) {
      const sending = socket.send(interfaces, ({ addresses }) =>
        encodeAnnouncement(this.options, addresses),
      )
      this.options.telemetry.runInBackground('an mDNS announcement', sending)
    }
  }

  #onPacket(data: Buffer, sender: string): void {
    const { serviceTag, isLimitedToInterfaces, onPeer, onOtherCluster } = this.options
    const packet = decodePacket(data)
    if (packet === undefined) return

    // If the user chose specific interfaces, ignore packets from other networks. Linux delivers
    // such packets when another program, such as Avahi, has joined the mDNS group on another
    // interface.
    if (isLimitedToInterfaces && !this.#interfaces.some((iface) => isOnNetworkOf(iface, sender))) {
      return
    }

    const { peer, addresses, cluster } = packet
    if (packet.serviceTag !== serviceTag) {
      // The packet comes from a server of another cluster. Pick a stable IP address for that
      // server, so that it is reported only once. This module's announcements arrive over both IPv4
      // and IPv6, so use the first address listed in the packet. `@libp2p/mdns` lists addresses in
      // varying order, so for its packets use the sender's address.
      const firstAddress = cluster === undefined ? undefined : addresses[0]
      return onOtherCluster(firstAddress === undefined ? sender : hostOf(firstAddress), cluster)
    }
    if (peer === undefined || peer === this.options.peer) return

    if (cluster !== undefined) this.#onAnnouncement(peer, sender)
    onPeer(peer, reachableAddresses(addresses))
  }

  #onAnnouncement(peer: string, sender: string): void {
    const now = systemClock.now()
    const existing = this.#announcers.get(peer)
    if (this.#announcers.size < maxAnnouncers) {
      const hosts = existing?.hosts ?? new Set()
      hosts.add(sender)
      this.#announcers.set(peer, { hosts, lastSeenAt: now })
    }
    if (existing !== undefined || this.options.isConnected(peer)) return

    // Respond to the new node at once if the rate limit of one announcement per tick allows it, and
    // otherwise on the next tick.
    this.#isAnswerDue = true
    if (now >= this.#lastAnnouncedAt + tickIntervalMs) this.#announceIfDesignated()
  }
}

function encodeAnnouncement(
  { serviceTag, cluster, peer }: MdnsSupplementOptions,
  addresses: readonly string[],
): Uint8Array {
  const name = `${instanceNameOf(peer)}.${serviceTag}`
  const records = [
    ...addresses.slice(0, maxAddressesPerPacket).map((address) => `dnsaddr=${address}/p2p/${peer}`),
    clusterPrefix + cluster,
  ]

  return dns.encode({
    type: 'response',
    flags: dns.AUTHORITATIVE_ANSWER,
    answers: [
      { name: serviceTag, type: 'PTR', ttl: 120, data: name },
      ...records.map((data) => ({ name, type: 'TXT' as const, ttl: 120, data })),
    ],
  })
}

/**
 * A decoded mDNS packet from a Lampfield node. A query has only `serviceTag`. A response from
 * `@libp2p/mdns` has no `cluster`.
 */
interface LampfieldPacket {
  readonly serviceTag: string
  readonly peer: string | undefined
  readonly addresses: readonly string[]
  readonly cluster: string | undefined
}

/** Decodes an mDNS packet. Returns undefined if it is malformed or does not come from Lampfield. */
function decodePacket(data: Buffer): LampfieldPacket | undefined {
  let packet: dns.DecodedPacket
  try {
    packet = dns.decode(data)
  } catch {
    return undefined
  }

  const { questions = [], answers = [] } = packet
  const serviceTag = [...questions, ...answers].find(({ name }) =>
    serviceTagPattern.test(name),
  )?.name
  if (serviceTag === undefined) return undefined

  const records = answers.flatMap((answer) =>
    answer.type === 'TXT' ? [answer.data].flat().map(String) : [],
  )
  const matches = records
    .map((record) => addressRecordPattern.exec(record))
    .filter((match) => match !== null)
    .filter(([, address = '']) => isDialable(address))
  const peer = matches[0]?.[2]
  if (peer !== undefined && !isPeerId(peer)) return undefined

  const cluster = records
    .find((record) => record.startsWith(clusterPrefix))
    ?.slice(clusterPrefix.length)
  if (cluster !== undefined && !isClusterName(cluster)) return undefined

  return {
    serviceTag,
    peer,
    addresses: matches.map(([, address = '']) => address),
    cluster,
  }
}

function isPeerId(text: string): boolean {
  try {
    return peerIdFromString(text).toString() === text
  } catch {
    return false
  }
}
