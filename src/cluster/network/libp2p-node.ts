/**
 * The configuration of libp2p. In this folder, a comment that begins with "Trap" explains what
 * fails in a cluster without its line. These comments are true for libp2p 3.6.2, gossipsub 17.2.9
 * and yamux 8.0.3. After an upgrade, check each one in the library, and delete those that are not.
 */
import './workarounds/compat-node-20.ts'
import { getCiphers } from 'node:crypto'
import { networkInterfaces } from 'node:os'
import type { gossipsub, GossipSub } from '@chainsafe/libp2p-gossipsub'
import { noise, pureJsCrypto } from '@libp2p/noise'
import { yamux } from '@libp2p/yamux'
import { privateKeyFromRaw } from '@libp2p/crypto/keys'
import { identify, type Identify } from '@libp2p/identify'
import type { ConnectionGater, ConnectionProtector, Libp2p } from '@libp2p/interface'
import { tcp } from '@libp2p/tcp'
import { createLibp2p } from 'libp2p'
import type { Telemetry } from '../telemetry.ts'
import { reachableAddresses } from './address.ts'
import { withJoinedWrites, withFewerWrites } from './workarounds/fewer-writes.ts'
import type { Identity } from './identity.ts'
import { limits } from './limits.ts'
import type { Mdns } from './discovery/mdns.ts'

export type Libp2pNode = Libp2p<{ identify: Identify; pubsub: GossipSub; addresses: OwnAddresses }>

type Libp2pComponents = Parameters<ReturnType<typeof identify>>[0]

export interface Libp2pNodeOptions {
  readonly identity: Identity
  readonly listen: readonly string[]
  readonly pubsub: ReturnType<typeof gossipsub>
  readonly mdns: Mdns | undefined
  readonly gater: ConnectionGater
  readonly telemetry: Telemetry
  /** Applies the cluster key, if there is one. */
  readonly privateNetwork: Pick<ConnectionProtector, 'protect'> | undefined
}

/** A node has one connection with each of up to 200 servers, and some more while they restart. */
const maxConnections = 300

/** The progress event of a dial whose address has responded. */
export const respondedEvent = 'lampfield:responded'

/** Returns a node that is not started. */
export function createLibp2pNode(options: Libp2pNodeOptions): Promise<Libp2pNode> {
  const { identity, listen, pubsub, mdns, gater, privateNetwork, telemetry } = options

  // Trap: Bun lacks the cipher that noise takes from Node.js for long messages, and the connection
  // then fails without an error.
  const encrypter = noise(
    getCiphers().includes('chacha20-poly1305') ? {} : { crypto: pureJsCrypto },
  )

  // Without keep-alive, yamux knows no round-trip time and never enlarges a window. So a stream has
  // at most 256 KiB in flight, which limits how long a sync delays other messages.
  const muxer = yamux({ enableKeepAlive: false })

  return createLibp2p({
    // Trap: a peer could connect before the listeners of the node exist.
    start: false,
    privateKey: privateKeyFromRaw(identity.key),
    addresses: { listen: [...listen] },
    transports: [tcp()],
    connectionEncrypters: [encrypter],
    streamMuxers: [() => withFewerWrites(muxer())],
    peerDiscovery: mdns?.peerDiscovery ?? [],
    connectionGater: gater,
    connectionProtector: ({ events }) => {
      // Trap: a second after a listener has opened or closed, libp2p updates its own peer record,
      // and the process cannot exit before. Lampfield never reads that record.
      for (const type of ['transport:listening', 'transport:close'] as const) {
        events.addEventListener(type, (event) => event.stopImmediatePropagation())
      }
      return createProtector(privateNetwork)
    },
    connectionManager: {
      // Trap: by default libp2p resets the sixth connection per second from one address.
      inboundConnectionThreshold: 1000,
      // Trap: libp2p resets the connections above these limits, and the peer takes that for another
      // cluster key or a missing node. After a restart, all peers dial at once.
      maxConnections: maxConnections,
      maxIncomingPendingConnections: maxConnections,
      // Trap: this timeout covers the whole handshake, also in a dial that has a signal.
      addressDialTimeout: limits.stepTimeoutMs,
      inboundUpgradeTimeout: limits.stepTimeoutMs,
      inboundStreamProtocolNegotiationTimeout: limits.exchangeTimeoutMs,
    },
    // Trap: the monitor takes a stall of this process for the death of all peers.
    connectionMonitor: { enabled: false },
    services: {
      // Trap: if identify fails, gossipsub never uses the connection.
      identify: identify({ timeout: limits.stepTimeoutMs }),
      pubsub,
      ...(mdns && { mdns: () => mdns }),
      addresses: (components: Libp2pComponents) =>
        new OwnAddresses(components.addressManager, telemetry),
    },
  })
}

function createProtector(privateNetwork: Libp2pNodeOptions['privateNetwork']): ConnectionProtector {
  return {
    async protect(connection, options) {
      // Trap: libp2p's own first progress event comes after the cluster key, a round trip later.
      const { onProgress } = (options ?? {}) as { onProgress?: (event: Event) => void }
      onProgress?.(new Event(respondedEvent))

      return privateNetwork?.protect(connection) ?? withJoinedWrites(connection)
    },
  }
}

/** The addresses that this node listens on. It is a service, since only those get the manager. */
class OwnAddresses {
  #cachedAddresses: readonly string[] = []
  /** The interfaces behind `#lastKnown`, as JSON. Even an idle node asks three times a second. */
  #interfacesJson: string | undefined

  constructor(
    private readonly manager: Libp2pComponents['addressManager'],
    private readonly telemetry: Telemetry,
  ) {}

  /** Call it when the listeners have opened. */
  invalidate(): void {
    this.#interfacesJson = undefined
  }

  list(): string[] {
    try {
      const interfacesJson = JSON.stringify(networkInterfaces())
      if (interfacesJson === this.#interfacesJson) return [...this.#cachedAddresses]

      // Trap: `getMultiaddrs` leaves public addresses out until another peer has confirmed them.
      const allAddresses = this.manager.getAddressesWithMetadata()
      const listening = allAddresses.filter(({ type }) => type === 'transport')
      this.#cachedAddresses = reachableAddresses(listening.map(({ multiaddr }) => multiaddr))
      this.#interfacesJson = interfacesJson
    } catch (error) {
      // Trap: listing the network interfaces fails while no file descriptor is free.
      this.telemetry.onFailure('listing the network interfaces', error)
    }
    return [...this.#cachedAddresses]
  }
}
