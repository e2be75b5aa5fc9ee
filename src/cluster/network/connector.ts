/** Opens connections to addresses, and finds out why an address gives none that is of use. */
import { setImmediate } from 'node:timers/promises'
import type { Connection } from '@libp2p/interface'
import { multiaddr } from '@multiformats/multiaddr'
import type { Telemetry } from '../telemetry.ts'
import { hostOf } from './address.ts'
import type { Connections } from './connections.ts'
import type { GossipTopic } from './gossip-topic.ts'
import { respondedEvent, type Libp2pNode } from './libp2p-node.ts'
import { limits } from './limits.ts'
import type { NetworkHandlers } from './network.ts'
import type { PendingConnections } from './pending-connections.ts'
import { probePort } from './port-probe.ts'
import { clusterNameOf, type Protocols } from './protocols.ts'

export interface ConnectorOptions {
  readonly node: Libp2pNode
  readonly protocols: Protocols
  readonly connections: Connections
  readonly pendingConnections: PendingConnections
  readonly topic: GossipTopic
  readonly handlers: Pick<NetworkHandlers, 'onObstacle' | 'onUnused'>
  readonly telemetry: Telemetry
  /** Cancels the probes, which libp2p does not know of. */
  readonly signal: AbortSignal
}

export class Connector {
  readonly #otherClusterConnections = new WeakSet<Connection>()

  /** Create it before the node starts. */
  constructor(private readonly options: ConnectorOptions) {
    options.node.addEventListener('peer:identify', ({ detail }) => {
      this.#checkCluster(detail.connection, detail.protocols)
    })
  }

  /** See `Network.dial`. */
  async dial(
    addresses: readonly string[],
    peer: string | undefined,
    responseTimeoutMs: number,
    onResponse: () => void,
  ): Promise<string | undefined> {
    // Trap: given all addresses, libp2p waits its whole time for each one that does not respond.
    for (const address of addresses) {
      try {
        const connection = await this.#connect(address, peer, responseTimeoutMs, onResponse)
        this.#closeIfUnused(connection)
        return connection.remotePeer.toString()
      } catch (error) {
        // All servers can have the same list of peers. libp2p does not connect a node with itself.
        const isSelf = (error as Error).name === 'InvalidPeerIdError'
        if (isSelf) return this.options.node.peerId.toString()
        this.options.telemetry.onFailure(`the dial of ${address}`, error)
      }
    }
    return undefined
  }

  async #connect(
    address: string,
    peer: string | undefined,
    responseTimeoutMs: number,
    onResponse: () => void,
  ): Promise<Connection> {
    const { node, connections } = this.options

    // Trap: without a peer ID, libp2p makes a whole handshake before it notices that it has this
    // connection already.
    const existing = peer === undefined ? connections.findByAddress(address) : undefined
    if (existing !== undefined) return existing

    let respondedAt: number | undefined
    const onProgress = ({ type }: { readonly type: string }): void => {
      if (type !== respondedEvent) return
      respondedAt = performance.now()
      onResponse()
    }

    const timeout = new AbortController()
    const abortIfSilent = async (): Promise<void> => {
      // A process that was stalled reads its sockets after its timers.
      await setImmediate()
      if (respondedAt === undefined) timeout.abort()
    }
    const timer = setTimeout(() => void abortIfSilent(), responseTimeoutMs)

    try {
      const target = multiaddr(peer === undefined ? address : `${address}/p2p/${peer}`)
      return await node.dial(target, { signal: timeout.signal, onProgress })
    } catch (error) {
      if (respondedAt !== undefined && isClosedByPeer(error)) {
        void this.#diagnoseHandshakeClose(
          address,
          responseTimeoutMs,
          performance.now() - respondedAt,
        )
      }
      if (!timeout.signal.aborted) throw error
      throw new Error(`no response within ${Math.round(responseTimeoutMs)} ms`, { cause: error })
    } finally {
      clearTimeout(timer)
    }
  }

  /**
   * If the messages of an old connection do not arrive, it is dead, or gossipsub does not use it.
   */
  #closeIfUnused(connection: Connection): void {
    const { connections, pendingConnections, topic, handlers } = this.options
    const peer = connection.remotePeer.toString()
    const maxSilenceMs = limits.unusedTimeoutMs(connections.handshakeMsOf(connection))
    if (topic.isNeighbour(peer) || pendingConnections.isProgressing(peer, maxSilenceMs)) return

    connections.close(connection)
    if (!this.#otherClusterConnections.has(connection)) handlers.onUnused?.(peer)
  }

  /**
   * The other side closed the handshake after `afterMs`. A node with another key does so when it
   * has read the first bytes, and not before.
   */
  async #diagnoseHandshakeClose(
    address: string,
    responseTimeoutMs: number,
    closedAfterMs: number,
  ): Promise<void> {
    const { handlers, signal } = this.options
    const holdMs = closedAfterMs + limits.responseTimeoutMs(0) / 2
    const probeResult = await probePort(address, responseTimeoutMs, holdMs, signal)

    const host = hostOf(address)
    if (probeResult === 'open') handlers.onObstacle?.({ kind: 'cluster-key', host })
    if (probeResult === 'closed') handlers.onObstacle?.({ kind: 'no-node', host })
  }

  /** A node of another cluster can connect, and then sends nothing. */
  #checkCluster(connection: Connection, supportedProtocols: readonly string[]): void {
    const { protocols, handlers } = this.options
    const cluster = clusterNameOf(supportedProtocols)
    if (cluster === undefined || supportedProtocols.includes(protocols.sync)) return

    this.#otherClusterConnections.add(connection)
    const host = hostOf(connection.remoteAddr.toString())
    handlers.onObstacle?.({ kind: 'cluster-name', host, cluster })
  }
}

/** The layers of libp2p report this with errors of several classes, some of them wrapped. */
const isClosedByPeer = (error: unknown): boolean =>
  /ECONNRESET|EPIPE|Unexpected ?EOF|closed/i.test(String(error))
