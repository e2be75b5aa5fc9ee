/** The open connections of a libp2p node: it pings them, closes them, and cleans up after them. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Connection, PeerId } from '@libp2p/interface'
import { peerIdFromString } from '@libp2p/peer-id'
import type { Telemetry } from '../telemetry.ts'
import type { Libp2pNode } from './libp2p-node.ts'
import { limits } from './limits.ts'
import { Pings } from './pings.ts'

/** The record of a peer without a connection is deleted after this time. */
const forgetMs = 10_000

interface Opened {
  readonly handshakeMs: number
  readonly pings: Pings
}

export class Connections {
  readonly #opened = new WeakMap<Connection, Opened>()
  readonly #closed = new WeakSet<Connection>()
  /** The IDs of the connected peers, which each ping would otherwise decode. */
  readonly #peerIds = new Map<string, PeerId>()

  /** Create it before the node starts. */
  constructor(
    private readonly node: Libp2pNode,
    pingProtocol: string,
    private readonly telemetry: Telemetry,
    onAck: (peer: string, roundTripMs: number) => void,
  ) {
    node.addEventListener('connection:open', ({ detail: connection }) => {
      const peer = connection.remotePeer.toString()
      this.#peerIds.set(peer, connection.remotePeer)

      const pings = new Pings(connection, pingProtocol, telemetry, (roundTripMs) =>
        onAck(peer, roundTripMs),
      )
      this.#opened.set(connection, { handshakeMs: Date.now() - connection.timeline.open, pings })
    })
    node.addEventListener('connection:close', ({ detail: connection }) => {
      this.#closed.add(connection)
      this.#closeUnusable(connection)
    })
    node.addEventListener('peer:disconnect', ({ detail: peerId }) => {
      this.#peerIds.delete(peerId.toString())
      this.#forgetLater(peerId)
    })
    node.addEventListener('peer:discovery', ({ detail: { id } }) => this.#forgetLater(id))
  }

  /** The first connection with a peer. */
  to(peer: string): Connection | undefined {
    const peerId = this.#peerIds.get(peer) ?? peerIdFromString(peer)
    return this.node.getConnections(peerId)[0]
  }

  /** The connection with whichever peer has this address. */
  at(address: string): Connection | undefined {
    const all = this.node.getConnections()
    return all.find(({ remoteAddr }) => remoteAddr.toString().startsWith(`${address}/`))
  }

  handshakeMsOf(connection: Connection): number {
    return this.#opened.get(connection)?.handshakeMs ?? 0
  }

  ping(peer: string): void {
    const connection = this.to(peer)
    if (connection !== undefined) void this.#opened.get(connection)?.pings.send()
  }

  /** libp2p's `hangUp` would wait for the peer. */
  closeAll(peer: string): void {
    for (const each of this.node.getConnections(peerIdFromString(peer))) this.close(each)
  }

  /**
   * Trap: two dials that cross make two connections, and the engine sees one link. It closes a link
   * that is silent, but heartbeats on the second connection hide that the first one has stalled.
   */
  closeStalled(stalled: Connection): void {
    const all = this.node.getConnections(stalled.remotePeer)
    const isHidden = all.length > 1 && all.includes(stalled)
    if (isHidden) for (const each of all) this.close(each)
  }

  close(connection: Connection): void {
    // Trap: `abort` reports the close before libp2p removes the connection from its list, so a
    // second call would recurse.
    if (this.#closed.has(connection)) return
    this.#closed.add(connection)
    connection.abort(new Error('replaced or dead'))
  }

  /**
   * Waits until each peer has read all that was sent: it acks a ping that follows. A peer that
   * writes to a closed socket loses what it has not read.
   */
  async flush(returnMs: number): Promise<void> {
    const acks = this.node.getConnections().map(async (connection) => {
      const pings = this.#opened.get(connection)?.pings
      if (pings === undefined) return
      const limitMs = limits.flushMs(pings.roundTripMs ?? 0, returnMs)
      await Promise.race([pings.send(), sleep(limitMs, undefined, { ref: false })])
    })
    await Promise.all(acks)
  }

  /**
   * Trap: gossipsub opens one stream per peer, on the first connection, and does not move it when
   * that connection closes. So all connections of a peer close together with the first one. But two
   * handshakes can finish in either order, and TCP closes the unused connection after two minutes.
   */
  #closeUnusable(closed: Connection): void {
    const others = this.node.getConnections(closed.remotePeer).filter((each) => each !== closed)

    const streams = others.flatMap((other) => other.streams)
    const gossip = streams.filter(({ protocol }) => protocol?.startsWith('/meshsub/'))
    const hasBothDirections = new Set(gossip.map(({ direction }) => direction)).size === 2
    const wasFirst = others.every(({ timeline }) => timeline.open >= closed.timeline.open)

    if (wasFirst && !hasBothDirections) for (const other of others) this.close(other)
  }

  /**
   * Trap: libp2p remembers every peer, and each start of a node is a new one. Its services still
   * need the record at the moment when a connection closes.
   */
  #forgetLater(peerId: PeerId): void {
    const forget = (): void => {
      const isKept = peerId.equals(this.node.peerId) || this.node.getConnections(peerId).length > 0
      if (isKept) return

      this.node.peerStore.delete(peerId).catch((error: unknown) => {
        this.telemetry.onFailure(`forgetting ${peerId.toString()}`, error)
      })
    }
    setTimeout(forget, forgetMs).unref()
  }
}
