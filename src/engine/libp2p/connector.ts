/**
 * Dials other nodes over libp2p. If a host responds but the connection is unusable, tries to find
 * out why: a different cluster key, a different cluster name, or no node behind the port.
 */
import type { Connection } from '@libp2p/interface'
import { multiaddr } from '@multiformats/multiaddr'
import { onAbort } from '../basics/abort.ts'
import type { Telemetry } from '../basics/telemetry.ts'
import { hostOf } from '../network/address.ts'
import type { Connections } from './connections.ts'
import type { GossipTopic } from './gossip-topic.ts'
import type { HandshakeDiagnosis } from './handshake-diagnosis.ts'
import { tcpConnectedEvent, type Libp2pNode } from './libp2p-node.ts'
import { limits } from '../network/limits.ts'
import type { NetworkHandlers } from '../network/network.ts'
import type { PendingConnections } from './pending-connections.ts'
import { clusterNameOf, type Protocols } from './protocols.ts'

export interface ConnectorOptions {
  readonly node: Libp2pNode
  readonly protocols: Protocols
  readonly connections: Connections
  readonly pendingConnections: PendingConnections
  readonly topic: GossipTopic
  readonly handlers: Pick<NetworkHandlers, 'onObstacle' | 'onUnused'>
  readonly telemetry: Telemetry
  readonly diagnosis: HandshakeDiagnosis
}

/** The arguments of `Network.dial` that apply to each of its addresses. */
export interface DialAttempt {
  readonly responseTimeoutMs: number
  readonly peer?: string | undefined
  readonly onResponse?: (() => void) | undefined
  readonly signal?: AbortSignal | undefined
  /** True for `Network.redial`. */
  readonly isRedial?: boolean
}

export class Connector {
  readonly #otherClusterConnections = new WeakSet<Connection>()

  /** Must be called before the libp2p node starts, so that no identify event is missed. */
  constructor(private readonly options: ConnectorOptions) {
    options.node.addEventListener('peer:identify', ({ detail }) => {
      this.#checkCluster(detail.connection, detail.protocols)
      for (const address of detail.listenAddrs) options.diagnosis.onAccepted(address.toString())
    })
  }

  /** Implements `Network.dial` and `Network.redial`. */
  async dial(addresses: readonly string[], attempt: DialAttempt): Promise<string | undefined> {
    // Workaround: dial one address at a time. Given a list, libp2p spends its full timeout on each
    // address that does not respond.
    for (const address of addresses) {
      try {
        const connection = await this.#connect(address, attempt)
        this.options.diagnosis.onAccepted(address)
        this.#closeIfUnused(connection)
        if (attempt.isRedial === true) this.options.connections.closeIfNotOnly(connection)
        else this.options.connections.closeIfRedundant(connection)
        return connection.remotePeer.toString()
      } catch (error) {
        if (attempt.signal?.aborted === true) break

        // A node can end up dialling itself, because all servers may share one list of seeds.
        // libp2p rejects such a dial with `InvalidPeerIdError`.
        const isSelf = (error as Error).name === 'InvalidPeerIdError'
        if (isSelf) return this.options.node.peerId.toString()
        this.options.telemetry.onFailure(`the dial of ${address}`, error)
      }
    }
    return undefined
  }

  async #connect(address: string, attempt: DialAttempt): Promise<Connection> {
    const { peer, responseTimeoutMs, onResponse, signal, isRedial = false } = attempt
    const { node, connections, diagnosis } = this.options

    // Workaround: reuse an existing connection to this address. When dialling without a peer ID,
    // libp2p would perform a full handshake before noticing that the connection exists.
    const existing =
      peer === undefined && !isRedial ? connections.findByAddress(address) : undefined
    if (existing !== undefined) return existing

    let respondedAt: number | undefined
    const onProgress = ({ type }: { readonly type: string }): void => {
      if (type !== tcpConnectedEvent) return

      respondedAt = performance.now()
      onResponse?.()
    }

    const timeout = new AbortController()
    const abortIfSilent = (): void => {
      // If this process was stalled, the response may be waiting in the socket, because Node.js
      // runs timers before it reads sockets. Yield once before giving up on the dial.
      setImmediate(() => {
        if (respondedAt === undefined) timeout.abort()
      })
    }
    const timer = setTimeout(abortIfSilent, responseTimeoutMs)
    const stopListening = onAbort(signal, abortIfSilent)

    try {
      const target = multiaddr(peer === undefined ? address : `${address}/p2p/${peer}`)
      return await node.dial(target, { signal: timeout.signal, onProgress, force: isRedial })
    } catch (error) {
      if (respondedAt !== undefined && (isClosedByPeer(error) || isGarbled(error))) {
        diagnosis.onClosed(address, responseTimeoutMs, performance.now() - respondedAt)
      }
      if (!timeout.signal.aborted) throw error
      throw new Error(`no response within ${Math.round(responseTimeoutMs)} ms`, { cause: error })
    } finally {
      clearTimeout(timer)
      stopListening()
    }
  }

  /**
   * Closes a connection if it has gone quiet and the peer has still not subscribed to the cluster's
   * gossip topic. Either the connection is dead, or gossipsub is not using it.
   */
  #closeIfUnused(connection: Connection): void {
    const { connections, pendingConnections, topic, handlers } = this.options
    const peer = connection.remotePeer.toString()
    const maxSilenceMs = limits.unusedTimeoutMs(connections.handshakeMsOf(connection))
    if (topic.isNeighbour(peer) || pendingConnections.isProgressing(peer, maxSilenceMs)) return

    connections.close(connection)
    if (!this.#otherClusterConnections.has(connection)) handlers.onUnused(peer)
  }

  /**
   * Reports a connect failure if the peer belongs to a cluster with a different name. Such a node
   * can connect successfully, but never sends any messages.
   */
  #checkCluster(connection: Connection, supportedProtocols: readonly string[]): void {
    const { protocols, handlers } = this.options
    const cluster = clusterNameOf(supportedProtocols)
    if (cluster === undefined || supportedProtocols.includes(protocols.sync)) return

    this.#otherClusterConnections.add(connection)
    const host = hostOf(connection.remoteAddr.toString())
    handlers.onObstacle({ kind: 'cluster-name', host, cluster })
  }
}

/**
 * Returns whether an error means that the remote side closed the connection. Matches on the text,
 * because libp2p's layers use several error classes for this, and wrap some of them. One layer
 * rejects with the socket's `close` event instead of an error.
 */
const isClosedByPeer = (error: unknown): boolean =>
  error instanceof Event || /ECONNRESET|EPIPE|Unexpected ?EOF|closed/i.test(String(error))

/** Returns whether the reply could not be decrypted, because it came from a web server, for example. */
const isGarbled = (error: unknown): boolean => /message length|missing newline/i.test(String(error))
