/**
 * Opens gossipsub's streams to all peers at the same time.
 *
 * Trap: gossipsub opens them from one queue, and waits for each peer to respond. A link that is
 * slow or has just failed would hold up all peers that connect after it. So gossipsub gets
 * connections on which `newStream` never waits: it fails until the stream is open, and gossipsub is
 * then told of the peer again.
 */
import type { GossipSubComponents } from '@chainsafe/libp2p-gossipsub'
import type { Connection, PeerId, Stream, Topology } from '@libp2p/interface'
import type { Telemetry } from '../../telemetry.ts'
import { decorate } from './decorate.ts'
import { limits } from '../limits.ts'

type Registrar = GossipSubComponents['registrar']

export class GossipStreams {
  /** By connection, the stream that gossipsub has asked for and not taken yet. */
  readonly #pendingStreams = new Map<Connection, Stream | 'opening'>()
  #topology: Topology | undefined

  constructor(private readonly telemetry: Telemetry) {}

  /** The registrar for gossipsub, which gets all its connections from there. */
  registrar(registrar: Registrar): Registrar {
    return decorate(registrar, {
      handle: (protocol, handler, options) =>
        registrar.handle(
          protocol,
          (stream, connection) => handler(stream, this.#toNonBlocking(connection)),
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
    void this.#topology?.onConnect?.(connection.remotePeer, this.#toNonBlocking(connection))
  }

  #toNonBlocking(connection: Connection): Connection {
    return decorate(connection, {
      newStream: async (protocols) => {
        const pending = this.#pendingStreams.get(connection)
        if (!this.#hasPendingStreamTo(connection.remotePeer)) {
          void this.#openStream(connection, protocols)
        }
        if (typeof pending !== 'object') throw new Error('the stream is not open yet')

        this.#pendingStreams.delete(connection)
        return pending
      },
    })
  }

  /**
   * Trap: the peer relies on the last stream that it gets, so two open connections must not open
   * one each. A closed connection holds up no other, although its attempt lasts until its timeout.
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
      // The connection can close while libp2p records the protocol.
      if (stream.status !== 'open') throw new Error('the stream has closed')

      this.#pendingStreams.set(connection, stream)
      stream.addEventListener('close', () => {
        if (this.#pendingStreams.get(connection) === stream) this.#pendingStreams.delete(connection)
      })
      this.#offerToGossipsub(connection)
    } catch (error) {
      this.telemetry.onFailure(`opening gossip with ${connection.remotePeer.toString()}`, error)
      // gossipsub does not try again, so the peer needs a new connection.
      this.#pendingStreams.delete(connection)
      if (connection.status === 'open') connection.abort(error as Error)
    }
  }
}
