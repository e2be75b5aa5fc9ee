/**
 * Manages the open connections of a libp2p node: finds, pings and closes them. Also deletes
 * disconnected peers from libp2p's peer store.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Connection, MultiaddrConnection, PeerId } from '@libp2p/interface'
import { peerIdFromString } from '@libp2p/peer-id'
import type { Telemetry } from '../basics/telemetry.ts'
import type { Libp2pNode } from './libp2p-node.ts'
import { limits } from '../network/limits.ts'
import { Pinger } from './pings.ts'

/** Delay before a peer that has no connection is deleted from libp2p's peer store. */
const peerRecordRetentionMs = 10_000

interface ConnectionState {
  /** When the handshake finished. libp2p's `timeline.open` is when it began, in whole milliseconds. */
  readonly establishedAt: number
  readonly handshakeMs: number
  readonly pinger: Pinger
}

export class Connections {
  readonly #states = new WeakMap<Connection, ConnectionState>()
  /** Parsed IDs of the connected peers, cached so that each ping does not have to decode one. */
  readonly #peerIds = new Map<string, PeerId>()
  /**
   * When bytes last arrived on each connection. A connection does not expose its socket, so the key
   * is the `timeline` object that the two share.
   */
  readonly #lastDataAt = new WeakMap<Connection['timeline'], number>()

  /** Must be called before the libp2p node starts, so that no connection event is missed. */
  constructor(
    private readonly node: Libp2pNode,
    pingProtocol: string,
    private readonly telemetry: Telemetry,
    onAck: (peer: string, roundTripMs: number) => void,
  ) {
    node.addEventListener('connection:open', ({ detail: connection }) => {
      const peer = connection.remotePeer.toString()
      this.#peerIds.set(peer, connection.remotePeer)

      const pinger = new Pinger(connection, pingProtocol, telemetry, (roundTripMs) =>
        onAck(peer, roundTripMs),
      )
      const handshakeMs = Date.now() - connection.timeline.open
      this.#states.set(connection, { establishedAt: performance.now(), handshakeMs, pinger })
    })
    node.addEventListener('connection:close', ({ detail: connection }) => {
      this.#closeUnusableSiblings(connection)
    })
    node.addEventListener('peer:disconnect', ({ detail: peerId }) => {
      this.#peerIds.delete(peerId.toString())
      this.#schedulePeerRecordDeletion(peerId)
    })
    node.addEventListener('peer:discovery', ({ detail: { id } }) =>
      this.#schedulePeerRecordDeletion(id),
    )
  }

  /** Records that bytes have arrived on the socket of a connection. */
  onData(socket: MultiaddrConnection): void {
    this.#lastDataAt.set(socket.timeline, performance.now())
  }

  findByPeer(peer: string): Connection | undefined {
    const peerId = this.#peerIds.get(peer) ?? peerIdFromString(peer)
    return this.node.getConnections(peerId)[0]
  }

  /** Returns the connection to this address, whichever peer is behind it. */
  findByAddress(address: string): Connection | undefined {
    const connections = this.node.getConnections()
    return connections.find(({ remoteAddr }) => remoteAddr.toString().startsWith(`${address}/`))
  }

  handshakeMsOf(connection: Connection): number {
    return this.#states.get(connection)?.handshakeMs ?? 0
  }

  ping(peer: string): void {
    const connection = this.findByPeer(peer)
    if (connection === undefined) return
    this.telemetry.runInBackground('a ping', this.#states.get(connection)?.pinger.send())
  }

  /**
   * Aborts all connections to a peer. Does not use libp2p's `hangUp`, which would wait for the peer
   * to respond.
   */
  closeAll(peer: string): void {
    for (const connection of this.node.getConnections(peerIdFromString(peer))) {
      this.close(connection)
    }
  }

  /**
   * Handles a connection on which a request has timed out. If the peer has more than one
   * connection, closes all of them, so that the peer is redialled. A connection on which bytes
   * still arrive is kept, because the request has only waited behind a long transfer.
   *
   * Workaround: simultaneous dials create two connections to one peer. The failure detector
   * normally closes a connection that has stopped working, but cannot notice the problem while
   * heartbeats arrive on the second connection.
   */
  closeStalled(stalled: Connection): void {
    // Use a shorter time than the request's timeout, because the stall can begin after the request.
    const lastDataAt = this.#lastDataAt.get(stalled.timeline) ?? Number.NEGATIVE_INFINITY
    if (performance.now() < lastDataAt + limits.exchangeTimeoutMs) return

    const connections = this.node.getConnections(stalled.remotePeer)
    const isStallMasked = connections.length > 1 && connections.includes(stalled)
    if (isStallMasked) for (const connection of connections) this.close(connection)
  }

  /**
   * Closes an outgoing connection if an earlier dial has reached the same peer at another address.
   * With two connections, the traffic on one path would hide the failure of the other.
   */
  closeIfRedundant(connection: Connection): void {
    const outgoing = this.node
      .getConnections(connection.remotePeer)
      .filter(({ direction, status }) => direction === 'outbound' && status === 'open')
    if (outgoing.indexOf(connection) > 0) this.close(connection)
  }

  closeIfNotOnly(connection: Connection): void {
    if (this.node.getConnections(connection.remotePeer).length > 1) this.close(connection)
  }

  /** Closes the peer's other connections, and returns whether it had any. */
  keepOnly(kept: Connection): boolean {
    const others = this.node.getConnections(kept.remotePeer).filter(({ id }) => id !== kept.id)
    // Delete the states first, so that `#closeUnusableSiblings` does not close `kept` too.
    for (const other of others) this.#states.delete(other)
    for (const other of others) this.close(other)
    return others.length > 0
  }

  close(connection: Connection): void {
    connection.abort(new Error('replaced or dead'))
  }

  /**
   * Waits until each peer has read everything sent so far, by sending a ping and waiting for the
   * ack, up to a timeout. Closing earlier could lose data: a peer that writes to a closed socket
   * gets a TCP reset, which discards the data that the peer has not read yet.
   */
  async flush(returnMs: number): Promise<void> {
    const acks = this.node.getConnections().map(async (connection) => {
      const pinger = this.#states.get(connection)?.pinger
      if (pinger === undefined) return
      const timeoutMs = limits.flushTimeoutMs(pinger.roundTripMs ?? 0, returnMs)
      await Promise.race([pinger.send(), sleep(timeoutMs, undefined, { ref: false })])
    })
    await Promise.all(acks)
  }

  /**
   * Forces a redial if a peer's gossip streams were lost with the connection that has just closed.
   *
   * Workaround: gossipsub opens its stream on a peer's first connection, and does not move the
   * stream when that connection closes. So if the oldest connection has closed and the remaining
   * ones do not carry gossip in both directions, this method closes them too.
   *
   * The remaining connections can carry the gossip if the peer saw them open in another order. The
   * oldest connection was then unused, and merely timed out after two minutes.
   */
  #closeUnusableSiblings(closed: Connection): void {
    const siblings = this.node
      .getConnections(closed.remotePeer)
      .filter((candidate) => candidate !== closed)

    const streams = siblings.flatMap((sibling) => sibling.streams)
    const gossipStreams = streams.filter(({ protocol }) => protocol?.startsWith('/meshsub/'))
    const hasBothDirections = new Set(gossipStreams.map(({ direction }) => direction)).size === 2
    const establishedAt = (connection: Connection): number =>
      this.#states.get(connection)?.establishedAt ?? Number.POSITIVE_INFINITY
    const wasFirst = siblings.every((sibling) => establishedAt(sibling) > establishedAt(closed))

    if (wasFirst && !hasBothDirections) for (const sibling of siblings) this.close(sibling)
  }

  /**
   * Deletes a disconnected peer from libp2p's peer store after a delay.
   *
   * Workaround: the store remembers every peer, and would keep growing because each restart of a
   * node creates a new peer ID. The delay is needed because libp2p's services still use the record
   * when a connection closes.
   */
  #schedulePeerRecordDeletion(peerId: PeerId): void {
    const deleteIfUnused = (): void => {
      const isInUse = peerId.equals(this.node.peerId) || this.node.getConnections(peerId).length > 0
      if (isInUse) return

      this.node.peerStore.delete(peerId).catch((error: unknown) => {
        this.telemetry.onFailure(`forgetting ${peerId.toString()}`, error)
      })
    }
    setTimeout(deleteIfUnused, peerRecordRetentionMs).unref()
  }
}
