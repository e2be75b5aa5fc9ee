/**
 * Finds other nodes on the local network by multicast DNS (mDNS). This file wraps the
 * `@libp2p/mdns` library, which is sufficient for a private IPv4 network on the interface that has
 * the default route. `mdns-supplement.ts` covers other networks.
 *
 * A node sends a query at startup and then once a minute. A starting node also answers its own
 * query, and so announces itself to the others. Only one of two nodes needs to discover the other,
 * because that node then dials.
 */
import { randomInt } from 'node:crypto'
import type { RemoteInfo } from 'node:dgram'
import type { EventEmitter } from 'node:events'
import type { PeerDiscovery, PeerInfo, Startable } from '@libp2p/interface'
import { mdns, type MulticastDNSComponents } from '@libp2p/mdns'
import { multiaddr, type Multiaddr } from '@multiformats/multiaddr'
import type { Packet } from 'dns-packet'
import type { Telemetry } from '../../basics/telemetry.ts'
import { isDialable, reachableAddresses } from '../../network/address.ts'
import { isPrivateAddress } from '../private-address.ts'
import { isOnLocalNetwork } from '../../network/interfaces.ts'
import { decorate } from '../workarounds/decorate.ts'

/**
 * Interval between a node's mDNS queries. The library cannot change the interval at run time, so
 * one value must suit even a cluster of 200 nodes, which then sends about three queries per second
 * in total.
 */
const queryIntervalMs = 60_000
/** Minimum interval between this node's mDNS answers, as required by RFC 6762. */
const minAnswerIntervalMs = 1000
/**
 * Average number of nodes in a cluster that answer each query. The querying node needs only one
 * answer.
 */
const answersPerQuery = 3
/** Maximum number of addresses in an announcement. More would not fit into one packet. */
export const maxAddressesPerPacket = 6

/** Returns a node's mDNS service instance name, which is the end of its peer ID. */
export const instanceNameOf = (peer: string): string => peer.slice(-20)

export interface MdnsOptions {
  /** The mDNS service name that identifies this cluster. */
  readonly serviceTag: string
  readonly peer: string
  readonly telemetry: Telemetry
  /** Returns this node's multiaddresses. Must not throw. */
  readonly addresses: () => readonly string[]
  readonly neighbourCount: () => number
  readonly onPeer: (peer: string, addresses: string[]) => void
}

/** The multicast-dns instance that `@libp2p/mdns` holds while it is running. */
type MdnsSocket = EventEmitter & { update: () => void }

export class Mdns implements Startable {
  /** The value for libp2p's `peerDiscovery` option. */
  readonly peerDiscovery = [
    (components: MulticastDNSComponents) => this.#createDiscovery(components),
  ]
  #discovery: (PeerDiscovery & { mdns?: MdnsSocket }) | undefined
  /**
   * The mDNS packet that `@libp2p/mdns` is currently handling. It is recorded here because the
   * library does not pass the packet to its callbacks.
   */
  #currentPacket: { readonly packet: Packet; readonly sender: string } | undefined
  #nextAnswerAt = Number.NEGATIVE_INFINITY

  constructor(private readonly options: MdnsOptions) {}

  /**
   * Hooks into the UDP socket of `@libp2p/mdns`. This object must be registered as a libp2p
   * service, so that libp2p calls `start` right after starting the library, in the same turn of the
   * event loop.
   */
  start(): void {
    const socket = this.#discovery?.mdns
    if (socket === undefined) return

    socket.on('packet', (packet: Packet, { address }: RemoteInfo) => {
      this.#currentPacket = { packet, sender: address }
    })

    // Workaround: wrap the `update` method of multicast-dns 7.2.5 to catch its errors. The method
    // lists the network interfaces from a timer, and throws when the process is out of file
    // descriptors. Replacing it here is early enough, because the library first reads `update` once
    // its socket is bound, in a later turn of the event loop.
    const { update } = socket
    socket.update = () => {
      try {
        update()
      } catch (error) {
        // Only log the failure, because multicast-dns tries again in five seconds.
        this.options.telemetry.onFailure('joining the mDNS group', error)
      }
    }
  }

  /** Does nothing, because libp2p stops `@libp2p/mdns` itself. */
  stop(): void {}

  #createDiscovery({ addressManager, logger }: MulticastDNSComponents): PeerDiscovery {
    const { serviceTag, peer } = this.options
    const createMdns = mdns({
      serviceTag,
      peerName: instanceNameOf(peer),
      interval: queryIntervalMs,
    })

    // Workaround: give `@libp2p/mdns` our own source of this node's addresses. The library asks for
    // them on every mDNS query from any program, and libp2p's default source throws when the
    // process is out of file descriptors. Returning an empty list also lets this node skip a query,
    // because the library then sends no answer.
    const getAddresses = (): Multiaddr[] => (this.#claimAnswerSlot() ? this.#ownAddresses() : [])
    const discovery = createMdns({
      addressManager: decorate(addressManager, { getAddresses }),
      logger,
    })

    // Workaround: listen to the library directly, because libp2p's `peer:discovery` event fires
    // only once per peer, and not again after a partition.
    discovery.addEventListener('peer', (event) => {
      try {
        this.#onPeer(event)
      } catch (error) {
        this.options.telemetry.onBug('an mDNS response', error)
      }
    })
    this.#discovery = discovery
    return discovery
  }

  /**
   * Decides whether this node answers the current query, and applies the rate limit. Only a few
   * randomly chosen nodes answer, because otherwise traffic would grow with the square of the
   * cluster size.
   */
  #claimAnswerSlot(): boolean {
    const { serviceTag, neighbourCount } = this.options
    const now = performance.now()
    const isForCluster = this.#currentPacket?.packet.questions?.[0]?.name === serviceTag
    if (!isForCluster || now < this.#nextAnswerAt || !this.#isSenderLocal()) return false

    this.#nextAnswerAt = now + minAnswerIntervalMs
    return randomInt(neighbourCount() + 1) < answersPerQuery
  }

  #ownAddresses(): Multiaddr[] {
    const { peer, addresses } = this.options
    // Only a few addresses fit into a packet. The library never announces public addresses, so
    // remove them before truncating the list.
    const announced = addresses().filter(isPrivateAddress).slice(0, maxAddressesPerPacket)
    return announced.map((address) => multiaddr(`${address}/p2p/${peer}`))
  }

  #onPeer(event: CustomEvent<PeerInfo>): void {
    // Ignore a peer whose packet did not come from a local network. Stop the event too, or libp2p's
    // own listener would run next and store the peer.
    if (!this.#isSenderLocal()) return event.stopImmediatePropagation()

    const { id, multiaddrs } = event.detail
    const addresses = multiaddrs.map(String).filter(isDialable)
    this.options.onPeer(id.toString(), reachableAddresses(addresses))
  }

  /**
   * Returns whether the current packet came from a local network. The library's socket also
   * receives unicast packets, which can come from anywhere.
   */
  #isSenderLocal(): boolean {
    return this.#currentPacket !== undefined && isOnLocalNetwork(this.#currentPacket.sender)
  }
}
