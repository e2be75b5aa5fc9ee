/**
 * Creates and configures the libp2p instance that carries this node's traffic: TCP, encrypted with
 * noise and multiplexed with yamux.
 *
 * In this folder, a comment marked "Workaround" explains what would fail without the code below it.
 * These comments were verified against libp2p 3.6.2, gossipsub 17.2.9 and yamux 8.0.16. After an
 * upgrade, check each one as described in `README.md`, and remove the workarounds that are no
 * longer needed.
 */
import { getCiphers } from 'node:crypto'
import type { ListenOptions } from 'node:net'
import type { gossipsub, GossipSub } from '@chainsafe/libp2p-gossipsub'
import { noise, pureJsCrypto } from '@libp2p/noise'
import { yamux } from '@libp2p/yamux'
import { privateKeyFromRaw } from '@libp2p/crypto/keys'
import { identify, type Identify } from '@libp2p/identify'
import type { ConnectionGater, ConnectionProtector, Libp2p } from '@libp2p/interface'
import { tcp, type TCPSocketOptions } from '@libp2p/tcp'
import { multiaddr, type Multiaddr } from '@multiformats/multiaddr'
import { createLibp2p } from 'libp2p'
import type { Telemetry } from '../basics/telemetry.ts'
import { portOf, reachableAddresses } from '../network/address.ts'
import { withFewerWrites } from './workarounds/fewer-writes.ts'
import type { Identity } from '../network/identity.ts'
import { recentInterfaceTable } from '../network/interfaces.ts'
import { limits } from '../network/limits.ts'
import type { Mdns } from './discovery/mdns.ts'

export type Libp2pNode = Libp2p<{ identify: Identify; pubsub: GossipSub; addresses: OwnAddresses }>

type Libp2pComponents = Parameters<ReturnType<typeof identify>>[0] & {
  readonly transportManager: { listen(addresses: Multiaddr[]): Promise<void> }
}

export interface Libp2pNodeOptions {
  readonly identity: Identity
  readonly listen: readonly string[]
  readonly pubsub: ReturnType<typeof gossipsub>
  readonly mdns: Mdns | undefined
  readonly gater: ConnectionGater
  readonly telemetry: Telemetry
  readonly privateNetwork: Pick<ConnectionProtector, 'protect'>
}

/** One connection for each of up to 200 servers, plus headroom for servers that are restarting. */
const maxConnections = 300

const maxIdentifyAddresses = 16

/**
 * Type of the dial progress event that fires as soon as the remote address accepts the TCP
 * connection.
 */
export const tcpConnectedEvent = 'lampfield:responded'

/** Creates a libp2p node without starting it. */
export function createLibp2pNode(options: Libp2pNodeOptions): Promise<Libp2pNode> {
  const { identity, listen, pubsub, mdns, gater, privateNetwork, telemetry } = options

  // Workaround: Bun lacks the native cipher that noise uses for long messages, and the connection
  // would fail without an error. Fall back to the JavaScript implementation.
  const encrypter = noise(
    getCiphers().includes('chacha20-poly1305') ? {} : { crypto: pureJsCrypto },
  )

  // Disable yamux's keep-alive. Without it, yamux has no round-trip estimate and never grows a
  // stream's flow-control window. Each stream then has at most 256 KiB in flight, which limits how
  // long a large sync can delay other messages.
  const muxer = yamux({ enableKeepAlive: false })

  // Workaround: the options of `@libp2p/tcp` lack `exclusive`, but all are passed to `listen`. Without
  // it, the workers of `node:cluster` would share their ports.
  const listenOpts: TCPSocketOptions & ListenOptions = { exclusive: true }

  return createLibp2p({
    // Workaround: by default libp2p starts at once, and a peer could connect before our event
    // handlers are registered.
    start: false,
    privateKey: privateKeyFromRaw(identity.key),
    addresses: {
      listen: [...listen],
      // Workaround: identify lists every address twice, and by default a peer refuses a message
      // above 8 KiB. Peers learn our addresses from mDNS and the description, which are not filtered.
      announceFilter: (addresses) => addresses.slice(0, maxIdentifyAddresses),
    },
    transports: [tcp({ listenOpts })],
    connectionEncrypters: [encrypter],
    streamMuxers: [() => withFewerWrites(muxer())],
    peerDiscovery: mdns?.peerDiscovery ?? [],
    connectionGater: gater,
    connectionProtector: ({ events }) => {
      // Workaround: libp2p updates its own peer record one second after a listener opens or closes,
      // and that timer delays the process's exit. Suppress the events, because Lampfield never
      // reads that record.
      for (const type of ['transport:listening', 'transport:close'] as const) {
        events.addEventListener(type, (event) => event.stopImmediatePropagation())
      }
      return createProtector(privateNetwork)
    },
    connectionManager: {
      // Workaround: raise the rate limit for inbound connections. By default, libp2p resets the
      // sixth connection per second from one address.
      inboundConnectionThreshold: 1000,
      // Workaround: set high connection limits, because all peers dial at once after a restart.
      // libp2p resets connections above the limits, and a peer would misdiagnose that as a wrong
      // cluster key, or as a port with no node behind it.
      maxConnections,
      maxIncomingPendingConnections: maxConnections,
      // Workaround: raise libp2p's dial timeout for slow links. The timeout covers the whole
      // handshake, and applies even to a dial that has its own abort signal.
      addressDialTimeout: limits.stepTimeoutMs,
      inboundUpgradeTimeout: limits.stepTimeoutMs,
      inboundStreamProtocolNegotiationTimeout: limits.exchangeTimeoutMs,
    },
    // Workaround: disable libp2p's connection monitor. After this process has stalled, the monitor
    // would conclude that all peers are dead.
    connectionMonitor: { enabled: false },
    services: {
      // Workaround: give libp2p's identify protocol a long timeout, because gossipsub never uses a
      // connection on which identify has failed.
      identify: identify({ timeout: limits.stepTimeoutMs }),
      pubsub,
      ...(mdns && { mdns: () => mdns }),
      addresses: (components: Libp2pComponents) => new OwnAddresses(components, telemetry),
    },
  })
}

function createProtector(privateNetwork: Libp2pNodeOptions['privateNetwork']): ConnectionProtector {
  return {
    async protect(connection, options) {
      // Workaround: the dialler needs to know as soon as TCP connects, so emit a progress event for
      // that here. libp2p's own first event comes a round trip later, after the cluster key
      // exchange.
      const { onProgress } = (options ?? {}) as { onProgress?: (event: Event) => void }
      onProgress?.(new Event(tcpConnectedEvent))

      return privateNetwork.protect(connection)
    },
  }
}

/**
 * The addresses that this node listens on. Implemented as a libp2p service, because only services
 * get access to the address manager and the transport manager.
 */
class OwnAddresses {
  #cachedAddresses: readonly string[] = []
  /**
   * The network interfaces from which `#cachedAddresses` was computed, as JSON. The cache matters
   * because even an idle node calls `list` three times per second.
   */
  #interfacesJson: string | undefined
  /** The ports from `addFixedPort`. They come first, because firewalls and port forwards name them. */
  readonly #fixedPorts = new Set<number>()

  constructor(
    private readonly components: Libp2pComponents,
    private readonly telemetry: Telemetry,
  ) {}

  /** Discards the cached addresses. Call this once the listeners have opened. */
  invalidate(): void {
    this.#interfacesJson = undefined
  }

  async addFixedPort(address: string): Promise<void> {
    await this.components.transportManager.listen([multiaddr(address)])
    this.#fixedPorts.add(portOf(address))
    this.invalidate()
  }

  list(): string[] {
    try {
      const interfacesJson = JSON.stringify(recentInterfaceTable())
      if (interfacesJson === this.#interfacesJson) return [...this.#cachedAddresses]

      // Workaround: read the unfiltered address list, because libp2p's `getMultiaddrs` omits public
      // addresses until another peer has confirmed them.
      const allAddresses = this.components.addressManager.getAddressesWithMetadata()
      const listening = allAddresses.filter(({ type }) => type === 'transport')
      const rankOf = (address: string): number => (this.#fixedPorts.has(portOf(address)) ? 0 : 1)
      this.#cachedAddresses = reachableAddresses(listening.map((each) => each.multiaddr)).toSorted(
        (a, b) => rankOf(a) - rankOf(b),
      )
      this.#interfacesJson = interfacesJson
    } catch (error) {
      // Workaround: listing the network interfaces throws when the process is out of file
      // descriptors. Fall back to the cached addresses.
      this.telemetry.onFailure('listing the network interfaces', error)
    }
    return [...this.#cachedAddresses]
  }
}
