/**
 * Lets gossipsub open its streams to all peers concurrently.
 *
 * Workaround: gossipsub opens streams from a single queue and waits for each peer to respond, so
 * one slow or failed link would delay every peer that connects later. This module wraps each
 * connection so that `newStream` never waits. The first call fails at once, and the stream opens in
 * the background. When the stream is ready, gossipsub is notified of the peer again, and its second
 * call succeeds.
 */
import type { GossipSubComponents } from '@chainsafe/libp2p-gossipsub'
import {
  StreamBufferError,
  type Connection,
  type PeerId,
  type Stream,
  type Topology,
} from '@libp2p/interface'
import type { Telemetry } from '../../basics/telemetry.ts'
import { decorate } from './decorate.ts'
import { limits } from '../../network/limits.ts'

type Registrar = GossipSubComponents['registrar']

/**
 * Called with the connection of each incoming gossip stream. Returns whether that connection has
 * replaced an earlier one, in which case gossipsub must forget its streams to the peer.
 */
export type ReplaceConnection = (connection: Connection) => boolean

export class GossipStreams {
  /**
   * For each connection, the gossip stream that is being opened in the background. An opened stream
   * stays in this map until gossipsub calls `newStream` again and receives it.
   */
  readonly #pendingStreams = new Map<Connection, Stream | 'opening'>()
  #topology: Topology | undefined

  constructor(
    private readonly telemetry: Telemetry,
    private readonly replaceConnection: ReplaceConnection,
  ) {}

  /**
   * Wraps libp2p's registrar, from which gossipsub gets all its connections. On the connections
   * that the wrapper hands out, `newStream` never waits for the peer.
   */
  registrar(registrar: Registrar): Registrar {
    return decorate(registrar, {
      handle: (protocol, handler, options) =>
        registrar.handle(
          protocol,
          (stream, connection) => {
            if (this.replaceConnection(connection)) {
              const removal = this.#topology?.onDisconnect?.(connection.remotePeer)
              this.telemetry.runInBackground('removing a peer from gossipsub', removal)
            }
            return handler(stream, this.#toNonBlocking(connection))
          },
          options,
        ),
      register: (protocol, topology) => {
        this.#topology = topology
        return registrar.register(protocol, {
          ...topology,
          onConnect: (_, connection) => this.#offerToGossipsub(connection),
        })
      },
    })
  }

  #offerToGossipsub(connection: Connection): void {
    const offer = this.#topology?.onConnect?.(
      connection.remotePeer,
      this.#toNonBlocking(connection),
    )
    this.telemetry.runInBackground('offering a connection to gossipsub', offer)
  }

  #toNonBlocking(connection: Connection): Connection {
    return decorate(connection, {
      newStream: async (protocols) => {
        const pending = this.#pendingStreams.get(connection)
        if (!this.#hasPendingStreamTo(connection.remotePeer)) {
          this.telemetry.runInBackground('opening gossip', this.#openStream(connection, protocols))
        }
        if (typeof pending !== 'object') throw new Error('the stream is not open yet')

        this.#pendingStreams.delete(connection)
        return pending
      },
    })
  }

  /**
   * Returns whether any open connection to this peer has a pending gossip stream: a stream that is
   * still opening, or that gossipsub has not picked up yet.
   *
   * Workaround: a peer uses only the last gossip stream that it receives, so two connections must
   * not each open a stream. Closed connections are ignored, because a stream that was opening on a
   * closed connection stays pending until it times out.
   */
  #hasPendingStreamTo(peer: PeerId): boolean {
    return [...this.#pendingStreams.keys()].some(
      ({ remotePeer, status }) => status === 'open' && remotePeer.equals(peer),
    )
  }

  async #openStream(connection: Connection, protocols: string | string[]): Promise<void> {
    this.#pendingStreams.set(connection, 'opening')

    try {
      const signal = AbortSignal.timeout(limits.stepTimeoutMs)
      const stream = await connection.newStream(protocols, { signal })
      // `newStream` can return a stream that is already closed, if the connection closed while
      // libp2p was finishing the stream's setup.
      if (stream.status !== 'open') throw new Error('the stream has closed')

      this.#pendingStreams.set(connection, stream)
      stream.addEventListener('close', ({ error }) => {
        if (this.#pendingStreams.get(connection) === stream) this.#pendingStreams.delete(connection)
        // Workaround: gossipsub does not replace a stream whose send buffer has overflowed. The peer
        // then closes its own stream too, and opens it again when the new one arrives.
        if (error instanceof StreamBufferError) this.#offerToGossipsub(connection)
      })
      this.#offerToGossipsub(connection)
    } catch (error) {
      this.telemetry.onFailure(`opening gossip with ${connection.remotePeer.toString()}`, error)
      // The gossip stream could not be opened, and gossipsub does not retry. Close the connection,
      // so that the peer is redialled.
      this.#pendingStreams.delete(connection)
      if (connection.status === 'open') connection.abort(error as Error)
    }
  }
}
