/**
 * Adds to discovery only what `@libp2p/mdns` (see `mdns.ts`) cannot do:
 *
 * - interfaces without the default route, one chosen interface, and more than 20 of them;
 * - IPv6, and public addresses;
 * - diagnosis: the name of the cluster, a taken port, and a sign of life every few seconds, which
 *   tells a firewall from a server that is down.
 *
 * It sends announcements in the library's format, and leaves queries to the library. Of the
 * connected nodes on a network, only the one with the smallest peer ID goes on announcing.
 */
import { isDeepStrictEqual } from 'node:util'
import * as dns from 'dns-packet'
import { every, systemClock, type Cancel } from '../../environment.ts'
import type { Telemetry } from '../../telemetry.ts'
import { hostOf, reachableAddresses } from '../address.ts'
import { isPrivateAddress } from '../admission.ts'
import { isOnNetworkOf, listInterfaces, type NetworkInterface } from '../interfaces.ts'
import { maxAddressesPerPacket, instanceNameOf } from './mdns.ts'
import { MulticastSocket, type SocketFamily } from './multicast-socket.ts'

const tickIntervalMs = 1000
/** A node announces in its first two ticks, since servers that start together can miss one. */
const initialAnnouncementTicks = 2
/** Announcements repeat after this many ticks, before a new server reports that it is alone. */
const announcementIntervalTicks = 5
/** A node that has not announced itself for this time counts as new. */
const announcerExpiryMs = 12_000
const maxAnnouncers = 1000

const serviceTagPattern = /^_lampfield-[0-9a-f]{8}\._udp\.local$/
const addressRecordPattern = /^dnsaddr=(\/ip[46]\/[0-9a-f.:]+\/tcp\/\d{1,5})\/p2p\/(\w{40,60})$/
const clusterPrefix = 'cluster='

export interface MdnsSupplementOptions {
  /** The name of the cluster in DNS records. */
  readonly serviceTag: string
  readonly cluster: string
  readonly peer: string
  readonly telemetry: Telemetry
  /** The multiaddresses of this node. Interfaces that have none of them are not used. */
  readonly addresses: () => readonly string[]
  readonly isConnected: (peer: string) => boolean
  /** Whether the user chose the interface. Then only hosts on its network are heard. */
  readonly isInterfaceChosen: boolean
  /** `isOnLink`: the announcement cannot have passed a router. */
  readonly onPeer: (peer: string, addresses: string[], isOnLink: boolean) => void
  /** A server of another cluster is on the network. The library's packets lack the name. */
  readonly onOtherCluster: (host: string, cluster: string | undefined) => void
  /** Another program has bound the port exclusively. The other nodes still hear this one. */
  readonly onPortTaken: () => void
}

interface UsedInterface extends NetworkInterface {
  /** The multiaddresses of this node on the interface. */
  readonly addresses: readonly string[]
}

interface Announcer {
  /** The IP addresses from which its announcements came. */
  readonly hosts: Set<string>
  readonly lastSeenAt: number
}

export class MdnsSupplement {
  readonly #sockets = new Map<SocketFamily, MulticastSocket>()
  /** The nodes that have announced themselves recently, by peer ID. */
  readonly #announcers = new Map<string, Announcer>()
  #interfaces: readonly UsedInterface[] = []
  /** The ticks since the interfaces or the sockets changed. */
  #tickCount = 0
  #isAnswerDue = false
  #lastAnnouncedAt = Number.NEGATIVE_INFINITY
  /** Undefined while it is stopped. */
  #cancelTicks: Cancel | undefined

  constructor(private readonly options: MdnsSupplementOptions) {}

  async start(): Promise<void> {
    this.#cancelTicks = every(systemClock, tickIntervalMs, () => void this.#tick())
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

    const isRepeatDue = this.#tickCount % announcementIntervalTicks === 0
    if (this.#tickCount < initialAnnouncementTicks) this.#announce(this.#interfaces)
    else if (this.#isAnswerDue) this.#answerNewNode()
    else if (isRepeatDue) {
      this.#announce(this.#interfaces.filter((iface) => this.#isDesignatedAnnouncerOn(iface)))
    }
  }

  async #openSocket(family: SocketFamily): Promise<void> {
    try {
      const socket = await MulticastSocket.open(family, {
        onPacket: (data, sender, isOnLink) => this.#onPacket(data, sender, isOnLink),
        onPortTaken: this.options.onPortTaken,
        onError: (error) => this.options.telemetry.onFailure(`mDNS over ${family}`, error),
      })
      if (this.#cancelTicks === undefined) return socket.close()

      this.#sockets.set(family, socket)
      // All interfaces are new to this socket.
      this.#interfaces = []
    } catch (error) {
      // The next tick tries again. Many machines have no IPv6.
      const isUnsupported = (error as NodeJS.ErrnoException).code === 'EAFNOSUPPORT'
      if (!isUnsupported) this.options.telemetry.onFailure(`opening mDNS over ${family}`, error)
    }
  }

  #updateInterfaces(): void {
    const ownAddresses = this.options.addresses()
    const interfaces = listInterfaces().flatMap((iface) => {
      const hosts = iface.infos.map(({ address }) => address)
      const addresses = ownAddresses.filter((address) => hosts.includes(hostOf(address)))
      return addresses.length > 0 ? [{ ...iface, addresses }] : []
    })

    this.#tickCount += 1
    if (isDeepStrictEqual(interfaces, this.#interfaces)) return

    this.#interfaces = interfaces
    this.#tickCount = 0
    for (const socket of this.#sockets.values()) socket.closeOverflowSockets()
  }

  /** Whether no connected node with a smaller peer ID announces on the network of an interface. */
  #isDesignatedAnnouncerOn(iface: NetworkInterface): boolean {
    const { peer, isConnected } = this.options
    const smallerPeers = [...this.#announcers].filter(
      ([otherPeer]) => otherPeer < peer && isConnected(otherPeer),
    )
    const hosts = smallerPeers.flatMap(([, announcer]) => [...announcer.hosts])
    return !hosts.some((host) => isOnNetworkOf(iface, host))
  }

  /**
   * The speaker answers a new node. So does each node with a public address, because a node that
   * admits only known hosts refuses it until it has heard it.
   */
  #answerNewNode(): void {
    const mustAnswerOn = (iface: UsedInterface): boolean =>
      this.#isDesignatedAnnouncerOn(iface) || !iface.addresses.every(isPrivateAddress)

    this.#announce(this.#interfaces.filter(mustAnswerOn))
  }

  #announce(interfaces: readonly UsedInterface[]): void {
    this.#lastAnnouncedAt = systemClock.now()
    this.#isAnswerDue = false

    for (const socket of this.#sockets.values()) {
      void socket.send(interfaces, ({ addresses }) => encodeAnnouncement(this.options, addresses))
    }
  }

  #onPacket(data: Buffer, sender: string, isOnLink: boolean): void {
    const { serviceTag, isInterfaceChosen, onPeer, onOtherCluster } = this.options
    const packet = decodePacket(data)
    if (packet === undefined) return

    // Linux also delivers the packets of other interfaces, if Avahi or the like listens there.
    if (isInterfaceChosen && !this.#interfaces.some((iface) => isOnNetworkOf(iface, sender))) return

    const { peer, addresses, cluster } = packet
    if (packet.serviceTag !== serviceTag) {
      // An announcement comes over IPv4 and IPv6, and its first address is the same in both. An
      // answer of the library can begin with the address of any interface.
      const firstAddress = cluster === undefined ? undefined : addresses[0]
      return onOtherCluster(firstAddress === undefined ? sender : hostOf(firstAddress), cluster)
    }
    if (peer === undefined || peer === this.options.peer) return

    if (cluster !== undefined) this.#onAnnouncement(peer, sender)
    onPeer(peer, reachableAddresses(addresses), isOnLink)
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

    // Answers follow each other no faster than ticks.
    this.#isAnswerDue = true
    if (now >= this.#lastAnnouncedAt + tickIntervalMs) this.#answerNewNode()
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

/** A query has only the tag, and an answer of the library has no cluster. */
interface LampfieldPacket {
  readonly serviceTag: string
  readonly peer: string | undefined
  readonly addresses: readonly string[]
  readonly cluster: string | undefined
}

/** Returns undefined for a packet that is malformed, or from another program. */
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
  return {
    serviceTag,
    peer: matches[0]?.[2],
    addresses: matches.map(([, address = '']) => address),
    cluster: records
      .find((record) => record.startsWith(clusterPrefix))
      ?.slice(clusterPrefix.length),
  }
}
