/**
 * Peer discovery with `@libp2p/mdns`, which libp2p runs for as long as the node. It suffices on a
 * private IPv4 network behind the default route. `mdns-supplement.ts` covers other networks.
 *
 * A node queries when it starts, and then once a minute. It also answers its own query, which
 * announces it to the others. One side that hears the other is enough, because it dials.
 */
import { randomInt } from 'node:crypto'
import type { RemoteInfo } from 'node:dgram'
import type { EventEmitter } from 'node:events'
import type { PeerDiscovery, PeerInfo, Startable } from '@libp2p/interface'
import { mdns, type MulticastDNSComponents } from '@libp2p/mdns'
import { multiaddr, type Multiaddr } from '@multiformats/multiaddr'
import type { Packet } from 'dns-packet'
import type { Telemetry } from '../../telemetry.ts'
import { reachableAddresses } from '../address.ts'
import { isPrivateAddress } from '../admission.ts'
import { isOnLocalNetwork } from '../interfaces.ts'
import { decorate } from '../workarounds/decorate.ts'

/** The library cannot change its interval, so it must suit 200 nodes: three queries a second. */
const queryIntervalMs = 60_000
/** A node answers at most once in this time, as RFC 6762 demands. */
const minAnswerIntervalMs = 1000
/** On average, this many nodes of a cluster answer a query. The one that asks needs only one. */
const answersPerQuery = 3
/** More addresses would not fit into one packet. */
export const maxAddressesPerPacket = 6

/** The library passes on any multiaddress, also one with a name. */
const tcpAddressPattern = /^\/ip[46]\/[^/]+\/tcp\/\d+$/

/** The name of a node in its DNS records. */
export const instanceNameOf = (peer: string): string => peer.slice(-20)

export interface MdnsOptions {
  /** The name of the cluster in DNS records. */
  readonly serviceTag: string
  readonly peer: string
  readonly telemetry: Telemetry
  /** The multiaddresses of this node. It must not throw. */
  readonly addresses: () => readonly string[]
  readonly neighbourCount: () => number
  readonly onPeer: (peer: string, addresses: string[]) => void
}

/** The instance of multicast-dns that the library has while it runs. */
type MdnsSocket = EventEmitter & { update: () => void }

export class Mdns implements Startable {
  /** The option `peerDiscovery` of libp2p. */
  readonly peerDiscovery = [
    (components: MulticastDNSComponents) => this.#createDiscovery(components),
  ]
  #discovery: (PeerDiscovery & { mdns?: MdnsSocket }) | undefined
  /** The packet that the library is handling. */
  #currentPacket: { readonly packet: Packet; readonly sender: string } | undefined
  #nextAnswerAt = Number.NEGATIVE_INFINITY

  constructor(private readonly options: MdnsOptions) {}

  /** Register this as a service: libp2p then calls it after the library's start, in that turn. */
  start(): void {
    const socket = this.#discovery?.mdns
    if (socket === undefined) return

    socket.on('packet', (packet: Packet, { address }: RemoteInfo) => {
      this.#currentPacket = { packet, sender: address }
    })

    // Trap: multicast-dns 7.2.5 lists the interfaces in a timer, which throws while no file
    // descriptor is free. It reads `update` when its socket is bound, which is after this turn.
    const { update } = socket
    socket.update = () => {
      try {
        update()
      } catch (error) {
        // The timer tries again in five seconds.
        this.options.telemetry.onFailure('joining the mDNS group', error)
      }
    }
  }

  /** libp2p stops the library. */
  stop(): void {}

  #createDiscovery({ addressManager, logger }: MulticastDNSComponents): PeerDiscovery {
    const { serviceTag, peer } = this.options
    const createMdns = mdns({
      serviceTag,
      peerName: instanceNameOf(peer),
      interval: queryIntervalMs,
    })

    // Trap: the library asks for the addresses at each query of any program, and libp2p's manager
    // throws while no file descriptor is free. Without addresses, the library does not answer.
    const getAddresses = (): Multiaddr[] => (this.#claimAnswerSlot() ? this.#ownAddresses() : [])
    const discovery = createMdns({
      addressManager: decorate(addressManager, { getAddresses }),
      logger,
    })

    // Trap: libp2p's `peer:discovery` reports a peer only once, and not again after a partition.
    discovery.addEventListener('peer', (event) => this.#onPeer(event))
    this.#discovery = discovery
    return discovery
  }

  /** If each node answered each query, the packets would grow with the square of the cluster. */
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
    // The library leaves out public addresses, so they must not take the places of others.
    const announced = addresses().filter(isPrivateAddress).slice(0, maxAddressesPerPacket)
    return announced.map((address) => multiaddr(`${address}/p2p/${peer}`))
  }

  #onPeer(event: CustomEvent<PeerInfo>): void {
    // libp2p's listener comes next, and would store the peer.
    if (!this.#isSenderLocal()) return event.stopImmediatePropagation()

    const { id, multiaddrs } = event.detail
    const addresses = multiaddrs.filter((address) => tcpAddressPattern.test(address.toString()))
    this.options.onPeer(id.toString(), reachableAddresses(addresses))
  }

  /** The library's socket also receives unicast, which can come from anywhere. */
  #isSenderLocal(): boolean {
    return this.#currentPacket !== undefined && isOnLocalNetwork(this.#currentPacket.sender)
  }
}
