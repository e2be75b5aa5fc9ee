/**
 * The connections that do not carry messages yet. On a busy machine or a slow link, it takes many
 * seconds until they do.
 */
import type { MultiaddrConnection } from '@libp2p/interface'
import { hostOf } from './address.ts'

interface PendingConnection {
  readonly socket: MultiaddrConnection
  /** The peer is known after the handshake. */
  peer?: string
  /** When the last bytes arrived. */
  lastDataAt: number
}

export class PendingConnections {
  readonly #bySocket = new Map<MultiaddrConnection, PendingConnection>()

  add(socket: MultiaddrConnection): void {
    if (this.#bySocket.has(socket) || socket.status !== 'open') return

    const pending = { socket, lastDataAt: performance.now() }
    this.#bySocket.set(socket, pending)
    socket.addEventListener('close', () => this.#bySocket.delete(socket))
    socket.addEventListener('message', () => {
      pending.lastDataAt = performance.now()
    })
  }

  /** Call it when the handshake has shown the peer of a socket. */
  setPeer(socket: MultiaddrConnection, peer: string): void {
    this.add(socket)
    const pending = this.#bySocket.get(socket)
    if (pending !== undefined) pending.peer = peer
  }

  /** Call it when the messages of this peer arrive. */
  markEstablished(peer: string): void {
    for (const [socket, pending] of this.#bySocket) {
      if (pending.peer === peer) this.#bySocket.delete(socket)
    }
  }

  /** Whether the host of this address has dialled, and has sent bytes within this time. */
  hasInboundFrom(address: string, withinMs: number): boolean {
    const isFromHost = ({ socket }: PendingConnection): boolean =>
      socket.direction === 'inbound' && hostOf(socket.remoteAddr.toString()) === hostOf(address)
    return this.#activeWithin(withinMs).some(isFromHost)
  }

  /** Whether a peer has sent bytes within this time. */
  isProgressing(peer: string, withinMs: number): boolean {
    return this.#activeWithin(withinMs).some((pending) => pending.peer === peer)
  }

  #activeWithin(withinMs: number): PendingConnection[] {
    return [...this.#bySocket.values()].filter(
      ({ lastDataAt }) => performance.now() - lastDataAt < withinMs,
    )
  }
}
