/**
 * The default transport between nodes. Implements the `Network` interface on libp2p over TCP, by
 * wiring together the other modules in this folder.
 */
import { setMaxListeners } from 'node:events'
import { setImmediate, setTimeout as sleep } from 'node:timers/promises'
import type { ConnectionGater, MultiaddrConnection, PeerId } from '@libp2p/interface'
import { LampfieldError } from '../model/error.ts'
import { systemClock } from '../basics/clock.ts'
import type { Log } from '../basics/log.ts'
import { Telemetry } from '../basics/telemetry.ts'
import { listenCandidates } from '../network/address.ts'
import { Connections } from './connections.ts'
import { Connector } from './connector.ts'
import { findDefaultKeyFile, readDefaultKeys } from '../network/default-key.ts'
import { GossipTopic } from './gossip-topic.ts'
import { HandshakeDiagnosis } from './handshake-diagnosis.ts'
import type { Identity } from '../network/identity.ts'
import { createLibp2pNode, type Libp2pNode } from './libp2p-node.ts'
import { limits } from '../network/limits.ts'
import { MdnsSupplement } from './discovery/mdns-supplement.ts'
import { Mdns } from './discovery/mdns.ts'
import type { Network, NetworkHandlers } from '../network/network.ts'
import { ObservedHosts } from '../network/observed-hosts.ts'
import { PendingConnections } from './pending-connections.ts'
import { ackPings } from './pings.ts'
import { probePort } from './port-probe.ts'
import { createPrivateNetwork } from './private-network.ts'
import { protocolsOf, type Protocols } from './protocols.ts'
import { resolveDnsAddress } from './resolver.ts'
import { isSyncTimeout, sendSyncRequest, serveSyncRequest, maxSyncStreams } from './sync-streams.ts'
import {
  fixedPortsOf,
  isWorker,
  takeFixedPort,
  warnIfWorkerIsRetired,
  withWorkerPort,
} from './worker-port.ts'
import { optionWording, type Wording } from '../model/wording.ts'

export interface Libp2pOptions {
  readonly cluster: string
  /**
   * Multiaddresses to listen on. If empty, the node listens on all interfaces, on port 4001 if that
   * is free.
   */
  readonly listen: readonly string[]
  /**
   * The node's data directory. A fallback port is derived from its path, so that the node gets the
   * same port after a restart.
   */
  readonly dataDirectory?: string
  readonly mdns?: boolean
  /** Undefined selects the default key. */
  readonly clusterKeys: readonly Uint8Array[] | undefined
  readonly log: Log
  /** Defaults to the names of the options. */
  readonly wording?: Wording
}

/** The objects that exist only while the network is running. */
interface RunningState {
  readonly node: Libp2pNode
  readonly connections: Connections
  readonly connector: Connector
  readonly diagnosis: HandshakeDiagnosis
}

interface Keys {
  readonly clusterKeys: readonly Uint8Array[]
  /** Undefined if the node was given its keys. */
  readonly defaultKeyFile?: string
}

export class Libp2pNetwork implements Network {
  clusterKeys: readonly Uint8Array[] = []
  readonly #protocols: Protocols
  readonly #topic: GossipTopic
  readonly #pendingConnections = new PendingConnections()
  readonly #observedHosts = new ObservedHosts()
  readonly #syncCounts = { requests: 0, bytesIn: 0 }
  /** Cancels DNS lookups and port probes on shutdown, because they run outside libp2p. */
  readonly #stopping = new AbortController()
  #runningState: RunningState | undefined
  #mdnsSupplement: MdnsSupplement | undefined

  constructor(
    private readonly options: Libp2pOptions,
    private readonly telemetry = new Telemetry(options.log, systemClock),
  ) {
    this.#protocols = protocolsOf(options.cluster)
    this.#topic = new GossipTopic(this.#protocols.topic, telemetry)
    // Each name lookup adds an abort listener, so resolving many names at once would trigger
    // Node.js's listener leak warning.
    setMaxListeners(0, this.#stopping.signal)
  }

  async start(identity: Identity, handlers: NetworkHandlers): Promise<void> {
    const keys = readKeys(this.options)
    this.clusterKeys = keys.clusterKeys
    const candidates = listenCandidates(this.options)
    for (const [index, listen] of candidates.entries()) {
      try {
        await this.#startOn(withWorkerPort(listen), identity, keys, handlers)
        break
      } catch (error) {
        const failure = createListenError(listen, error as Error)
        if (index === candidates.length - 1) throw failure
        this.telemetry.debug(failure.message)
      }
    }

    this.#runningStateOrThrow.node.services.pubsub.subscribe(this.#protocols.topic)
    for (const address of fixedPortsOf(candidates[0]!)) await this.#takeFixedPort(address)
    warnIfWorkerIsRetired(this.options.log, this.#stopping.signal)

    this.#mdnsSupplement = this.#createMdnsSupplement(identity, handlers)
    await this.#mdnsSupplement?.start()
  }

  async stop(returnMs = 0): Promise<void> {
    this.#stopping.abort()
    this.#mdnsSupplement?.stop()

    // Let the current turn of the event loop finish, because the last published messages are
    // written only at its end.
    await setImmediate()
    await this.#runningState?.connections.flush(returnMs)
    await this.#runningState?.node.stop()
    this.#runningState = undefined
  }

  addresses(): string[] {
    return this.#runningState?.node.services.addresses.list() ?? []
  }

  observedAddresses(): string[] {
    return this.#observedHosts.addresses(this.addresses())
  }

  publish(data: Uint8Array): void {
    this.#topic.publish(this.#runningStateOrThrow.node, data)
  }

  graft(peer: string): void {
    this.#topic.graft(peer)
  }

  async *request(peer: string, request: Uint8Array): AsyncGenerator<Uint8Array> {
    const { connections } = this.#runningStateOrThrow
    const connection = connections.findByPeer(peer)
    if (connection === undefined) {
      throw new LampfieldError('peer-unreachable', 'there is no direct connection')
    }

    this.#syncCounts.requests += 1
    try {
      for await (const part of sendSyncRequest(connection, this.#protocols.sync, request)) {
        this.#syncCounts.bytesIn += part.length
        yield part
      }
    } catch (error) {
      if (isSyncTimeout(error)) connections.closeStalled(connection)
      throw error
    }
  }

  async dial(
    addresses: readonly string[],
    peer?: string,
    responseTimeoutMs = limits.responseTimeoutMs(0),
    onResponse?: () => void,
    signal?: AbortSignal,
  ): Promise<string | undefined> {
    const attempt = { peer, responseTimeoutMs, onResponse, signal }
    return this.#runningState?.connector.dial(addresses, attempt)
  }

  async redial(address: string, responseTimeoutMs: number): Promise<string | undefined> {
    return this.#runningState?.connector.dial([address], { responseTimeoutMs, isRedial: true })
  }

  async isListening(
    address: string,
    responseTimeoutMs: number,
    onRefused?: () => void,
  ): Promise<boolean> {
    const probeResult = await probePort(address, responseTimeoutMs, 0, this.#stopping.signal)
    if (probeResult === 'refused') onRefused?.()
    return probeResult === 'open' || probeResult === 'closed'
  }

  async isServing(address: string, responseMs: number): Promise<boolean> {
    const { signal } = this.#stopping
    const result = await probePort(address, responseMs, responseMs, signal, { hangsUp: true })
    return result === 'closed'
  }

  isArriving(address: string): boolean {
    // The dialler postpones its dial while the same host is connecting to this node. Count only
    // incoming handshakes that have received data recently, so that a handshake interrupted by a
    // partition does not block dialling.
    return this.#pendingConnections.hasInboundFrom(
      address,
      limits.responseTimeoutMs(limits.maxRoundTripMs),
    )
  }

  lookUp(address: string): Promise<string[]> {
    return resolveDnsAddress(address, this.#stopping.signal)
  }

  disconnect(peer: string): void {
    this.#runningState?.connections.closeAll(peer)
  }

  greet(peer: string): void {
    this.#runningState?.connections.ping(peer)
  }

  /**
   * Resolves with whether the host refuses connections at this address. Tries up to three times,
   * because a dying process closes its connections slightly before its listening socket.
   */
  async isRefused(address: string): Promise<boolean> {
    const responseTimeoutMs = limits.responseTimeoutMs(limits.maxRoundTripMs)
    for (let attempt = 0; attempt < 3; attempt += 1) {
      const probeResult = await probePort(address, responseTimeoutMs, 0, this.#stopping.signal)
      if (probeResult === 'refused') return true
      await sleep(20, undefined, { ref: false })
    }
    return false
  }

  stats(): Readonly<Record<string, number>> {
    const { messagesIn, messagesOut, bytesIn, bytesOut } = this.#topic.counts
    return {
      messages_in: messagesIn,
      messages_out: messagesOut,
      bytes_in: bytesIn + this.#syncCounts.bytesIn,
      bytes_out: bytesOut,
      questions: this.#syncCounts.requests,
    }
  }

  get #runningStateOrThrow(): RunningState {
    if (this.#runningState !== undefined) return this.#runningState
    throw new LampfieldError('not-running', 'the network is not started')
  }

  /**
   * Whether the user chose addresses to listen on, and `0.0.0.0` is not among them. If so, mDNS
   * discovery is limited to the network interfaces that have those addresses.
   */
  get #isLimitedToInterfaces(): boolean {
    const { listen } = this.options
    return listen.length > 0 && !listen.some((address) => address.startsWith('/ip4/0.0.0.0/'))
  }

  async #startOn(
    listen: readonly string[],
    identity: Identity,
    { clusterKeys, defaultKeyFile }: Keys,
    handlers: NetworkHandlers,
  ): Promise<void> {
    const { log } = this.options
    const protocols = this.#protocols
    const topic = this.#topic
    const pendingConnections = this.#pendingConnections
    const telemetry = this.telemetry

    const onWrongKey = (host: string): void => handlers.onObstacle({ kind: 'cluster-key', host })
    const node = await createLibp2pNode({
      identity,
      listen,
      pubsub: topic.createService(),
      mdns: this.#createMdns(identity, handlers),
      gater: this.#createGater(handlers),
      privateNetwork: createPrivateNetwork(clusterKeys, log, onWrongKey),
      telemetry,
    })

    const connections = new Connections(node, protocols.ping, telemetry, (peer, roundTripMs) => {
      handlers.onGreeting(peer, true, roundTripMs)
    })
    const { signal } = this.#stopping
    const diagnosis = new HandshakeDiagnosis({
      defaultKeyFile,
      onFailure: (failure) => handlers.onObstacle(failure),
      log,
      wording: this.options.wording ?? optionWording,
      telemetry,
      signal,
    })
    const connector = new Connector({
      node,
      protocols,
      connections,
      pendingConnections,
      topic,
      handlers,
      telemetry,
      diagnosis,
    })
    this.#runningState = { node, connections, connector, diagnosis }

    topic.listen(node, connections, {
      ...handlers,
      onConnect(peer, handshakeMs, host) {
        pendingConnections.markEstablished(peer)
        handlers.onConnect(peer, handshakeMs, host)
      },
    })
    node.addEventListener('peer:identify', ({ detail }) => {
      const { observedAddr, protocols: supportedProtocols } = detail
      if (observedAddr === undefined || !supportedProtocols.includes(protocols.sync)) return
      const isNew = this.#observedHosts.add(observedAddr.toString(), this.addresses())
      if (isNew && !signal.aborted) handlers.onObserved()
    })
    await node.handle(
      protocols.sync,
      async (stream, { remotePeer }) => {
        const peer = remotePeer.toString()
        try {
          await serveSyncRequest(stream, (request) => handlers.onRequest(peer, request))
        } catch (error) {
          telemetry.onFailure(`the response to ${peer}`, error)
          stream.abort(error as Error)
        }
      },
      { maxInboundStreams: maxSyncStreams, maxOutboundStreams: maxSyncStreams },
    )
    await node.handle(protocols.ping, (stream, { remotePeer }) => {
      ackPings(stream, telemetry, () => handlers.onGreeting(remotePeer.toString(), false))
    })
    await node.start()
    node.services.addresses.invalidate()
  }

  async #takeFixedPort(address: string): Promise<void> {
    const { addresses } = this.#runningStateOrThrow.node.services
    try {
      await takeFixedPort(address, {
        isConfigured: this.options.listen.includes(address),
        listen: (fixedAddress) => addresses.addFixedPort(fixedAddress),
        log: this.options.log,
        telemetry: this.telemetry,
        stopping: this.#stopping.signal,
      })
    } catch (error) {
      throw createListenError([address], error as Error)
    }
  }

  /**
   * Creates the connection gater, which refuses nobody. It tracks incoming bytes, because its hooks
   * are the only place where libp2p exposes a peer's raw socket.
   */
  #createGater(handlers: NetworkHandlers): ConnectionGater {
    const watchSocket = (peerId: PeerId, socket: MultiaddrConnection): false => {
      const peer = peerId.toString()
      socket.addEventListener('message', () => {
        this.#runningState?.connections.onData(socket)
        handlers.onData(peer)
      })
      this.#pendingConnections.setPeer(socket, peer)
      if (this.#topic.isNeighbour(peer)) this.#pendingConnections.markEstablished(peer)
      return false
    }

    return {
      denyInboundConnection: (socket) => {
        this.#pendingConnections.add(socket)
        return false
      },
      denyInboundUpgradedConnection: watchSocket,
      denyOutboundUpgradedConnection: watchSocket,
    }
  }

  #createMdns(identity: Identity, handlers: NetworkHandlers): Mdns | undefined {
    // `@libp2p/mdns` cannot be limited to specific interfaces, and workers would share its socket.
    // In both cases, discovery relies on our own `MdnsSupplement` alone.
    if (this.options.mdns === false || this.#isLimitedToInterfaces || isWorker()) return undefined

    return new Mdns({
      serviceTag: this.#protocols.serviceTag,
      peer: identity.peerId,
      telemetry: this.telemetry,
      addresses: () => this.addresses(),
      neighbourCount: () => this.#topic.neighbourCount,
      onPeer: (peer, addresses) => {
        if (peer !== identity.peerId) this.#reportDiscoveredPeer(handlers, peer, addresses)
      },
    })
  }

  #createMdnsSupplement(identity: Identity, handlers: NetworkHandlers): MdnsSupplement | undefined {
    const { mdns, cluster, log } = this.options
    if (mdns === false) return undefined

    return new MdnsSupplement({
      serviceTag: this.#protocols.serviceTag,
      cluster,
      peer: identity.peerId,
      telemetry: this.telemetry,
      addresses: () => this.addresses(),
      isConnected: (peer) => this.#topic.isNeighbour(peer),
      isLimitedToInterfaces: this.#isLimitedToInterfaces,
      onPeer: (peer, addresses) => this.#reportDiscoveredPeer(handlers, peer, addresses),
      onOtherCluster(host, otherCluster) {
        handlers.onObstacle({ kind: 'cluster-name', host, cluster: otherCluster })
      },
      onPortTaken() {
        log.warn(
          'another program uses UDP port 5353 exclusively, so this node cannot discover others by mDNS. They can discover it.',
        )
        handlers.onObstacle({ kind: 'port-taken', host: '' })
      },
    })
  }

  #reportDiscoveredPeer(handlers: NetworkHandlers, peer: string, addresses: string[]): void {
    if (!this.#stopping.signal.aborted && addresses.length > 0) handlers.onDiscover(peer, addresses)
  }
}

function readKeys({ clusterKeys, dataDirectory }: Libp2pOptions): Keys {
  if (clusterKeys !== undefined) return { clusterKeys }

  const defaultKeyFile = findDefaultKeyFile(dataDirectory)
  return { clusterKeys: readDefaultKeys(defaultKeyFile), defaultKeyFile }
}

function createListenError(listen: readonly string[], cause: Error): LampfieldError {
  // libp2p's error message includes a stack trace for each address that it could not listen on.
  // Extract only the first reason.
  const [, reason = cause.message] = /Error: (.+)/.exec(cause.message) ?? []
  const message = `this node cannot listen on ${listen.join(', ')}: ${reason}`
  return new LampfieldError('address-unusable', message, { cause })
}
