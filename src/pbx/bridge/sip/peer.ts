/**
 * Tracks the address of Asterisk, and decides whether a datagram comes from Asterisk.
 *
 * Any user of this machine can send from a local IP address, so a local Asterisk is recognised by its
 * port too. That port is not always the configured one. After its transports change, Asterisk can
 * publish from its earlier port until it restarts, and an administrator can move its SIP port. Another
 * port is therefore accepted if its socket belongs to the same user as Asterisk.
 *
 * An Asterisk on another machine can be behind NAT, so only its IP address is compared.
 */
import type { Clock } from '../../../engine/basics/clock.ts'
import type { Address } from '../settings.ts'
import type { LocalSockets } from './local-sockets.ts'
import type { Udp } from './udp.ts'

/**
 * How long a snapshot of the local sockets is reused, which limits the work that another sender can
 * cause. If the snapshot lacks a new socket of Asterisk, the retransmission after 500 ms is accepted.
 */
const maxSnapshotAgeMs = 250

export interface PeerOptions {
  readonly listen: Address
  /** The configured address of Asterisk. */
  readonly peer: Address
  readonly udp: Udp
  readonly clock: Clock
}

export class Peer {
  /** The source of Asterisk's latest PUBLISH, or the configured address until there is one. */
  #source: Address
  #snapshot: { readonly sockets: LocalSockets; readonly takenAt: number } | undefined

  constructor(private readonly options: PeerOptions) {
    this.#source = options.peer
  }

  /** Where to send requests: the configured host, and the port from which Asterisk publishes. */
  get address(): Address {
    return { host: this.options.peer.host, port: this.#source.port }
  }

  isSender(from: Address): boolean {
    const { listen, peer } = this.options
    // If a local Asterisk is bound to all addresses, the kernel can use the destination address of a
    // datagram as its source address too.
    if (from.host !== peer.host && from.host !== listen.host) return false

    const isKnownHost = from.host === peer.host || from.host === this.#source.host
    if (isKnownHost && from.port === this.#source.port) return true

    const sockets = this.#readSockets()
    if (!sockets.isLocal(peer.host)) return from.host === peer.host

    const sender = sockets.ownerOf(from)
    const owner = sockets.ownerOf(this.address)
    if (owner !== undefined) return sender === owner

    // Asterisk has left its last port, so there is no owner to compare with.
    const hasUsualOwner = sender !== undefined && sockets.usualAsteriskOwners.includes(sender)
    return hasUsualOwner || from.port === peer.port
  }

  onPublish(from: Address): void {
    this.#source = from
  }

  reset(): void {
    this.#source = this.options.peer
  }

  #readSockets(): LocalSockets {
    const { udp, clock } = this.options
    if (this.#snapshot === undefined || clock.now() - this.#snapshot.takenAt > maxSnapshotAgeMs) {
      this.#snapshot = { sockets: udp.readLocalSockets(), takenAt: clock.now() }
    }
    return this.#snapshot.sockets
  }
}
