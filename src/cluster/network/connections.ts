/** The open connections of a libp2p node: it pings them, closes them, and cleans up after them. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Connection, PeerId } from '@libp2p/interface'
import { peerIdFromString } from '@libp2p/peer-id'
import type { Telemetry } from '../telemetry.ts'
import type { Libp2pNode } from './libp2p-node.ts'
import { limits } from './limits.ts'
import { Pinger } from './pings.ts'

/** The record of a peer without a connection is deleted after this time. */
const peerRecordRetentionMs = 10_000

interface ConnectionState {
  readonly handshakeMs: number
  readonly pinger: Pinger
}

export class Connections {
  readonly #states = new WeakMap<Connection, ConnectionState>()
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

      const pinger = new Pinger(connection, pingProtocol, telemetry, (roundTripMs) =>
        onAck(peer, roundTripMs),
      )
      this.#states.set(connection, { handshakeMs: Date.now() - connection.timeline.open, pinger })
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

  /** The first connection with a peer. */
  findByPeer(peer: string): Connection | undefined {
    const peerId = this.#peerIds.get(peer) ?? peerIdFromString(peer)
    return this.node.getConnections(peerId)[0]
  }

  /** The connection with whichever peer has this address. */
  findByAddress(address: string): Connection | undefined {
    const connections = this.node.getConnections()
    return connections.find(({ remoteAddr }) => remoteAddr.toString().startsWith(`${address}/`))
  }

  handshakeMsOf(connection: Connection): number {
    return this.#states.get(connection)?.handshakeMs ?? 0
  }

  ping(peer: string): void {
    const connection = this.findByPeer(peer)
    if (connection !== undefined) void this.#states.get(connection)?.pinger.send()
  }

  /** libp2p's `hangUp` would wait for the peer. */
  closeAll(peer: string): void {
    for (const connection of this.node.getConnections(peerIdFromString(peer))) {
      this.close(connection)
    }
  }

  /**
   * Trap: two dials that cross make two connections, and the engine sees one link. It closes a link
   * that is silent, but heartbeats on the second connection hide that the first one has stalled.
   */
  closeStalled(stalled: Connection): void {
    const connections = this.node.getConnections(stalled.remotePeer)
    const isStallMasked = connections.length > 1 && connections.includes(stalled)
    if (isStallMasked) for (const connection of connections) this.close(connection)
  }

  close(connection: Connection): void {
    connection.abort(new Error('replaced or dead'))
  }

  /**
   * Waits until each peer has read all that was sent: it acks a ping that follows. A peer that
   * writes to a closed socket loses what it has not read.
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
   * Trap: gossipsub opens one stream per peer, on the first connection, and does not move it when
   * that connection closes. So all connections of a peer close together with the first one. But two
   * handshakes can finish in either order, and TCP closes the unused connection after two minutes.
   */
  #closeUnusableSiblings(closed: Connection): void {
    const siblings = this.node
      .getConnections(closed.remotePeer)
      .filter((candidate) => candidate !== closed)

    const streams = siblings.flatMap((sibling) => sibling.streams)
    const gossipStreams = streams.filter(({ protocol }) => protocol?.startsWith('/meshsub/'))
    const hasBothDirections = new Set(gossipStreams.map(({ direction }) => direction)).size === 2
    const wasFirst = siblings.every(({ timeline }) => timeline.open >= closed.timeline.open)

    if (wasFirst && !hasBothDirections) for (const sibling of siblings) this.close(sibling)
  }

  /**
   * Trap: libp2p remembers every peer, and each start of a node is a new one. Its services still
   * need the record at the moment when a connection closes.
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
