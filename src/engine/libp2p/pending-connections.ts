/**
 * Tracks _pending_ connections, which are still being set up and do not carry messages yet. On a
 * busy machine or a slow link, the setup can take many seconds. During that time, this node should
 * neither close such a connection as unused nor dial a host that is already connecting.
 */
import type { MultiaddrConnection } from '@libp2p/interface'
import { hostOf } from '../network/address.ts'

interface PendingConnection {
  readonly socket: MultiaddrConnection
  /** The remote peer ID. Undefined until the handshake has identified the peer. */
  peer?: string
  /** When bytes last arrived on the socket. */
  lastDataAt: number
}

export class PendingConnections {
  readonly #bySocket = new Map<MultiaddrConnection, PendingConnection>()

  /** A socket is active from its first bytes on. One that stays silent is only a probe of the port. */
  add(socket: MultiaddrConnection): void {
    if (this.#bySocket.has(socket) || socket.status !== 'open') return

    const pending = { socket, lastDataAt: Number.NEGATIVE_INFINITY }
    this.#bySocket.set(socket, pending)
    socket.addEventListener('close', () => this.#bySocket.delete(socket))
    socket.addEventListener('message', () => {
      pending.lastDataAt = performance.now()
    })
  }

  setPeer(socket: MultiaddrConnection, peer: string): void {
    this.add(socket)
    const pending = this.#bySocket.get(socket)
    if (pending === undefined) return

    pending.peer = peer
    pending.lastDataAt = performance.now()
  }

  /** Call this once the peer's connections can carry messages. */
  markEstablished(peer: string): void {
    for (const [socket, pending] of this.#bySocket) {
      if (pending.peer === peer) this.#bySocket.delete(socket)
    }
  }

  /**
   * Returns whether the host at this address has a pending inbound connection that was active
   * within the last `withinMs`.
   */
  hasInboundFrom(address: string, withinMs: number): boolean {
    const isFromHost = ({ socket }: PendingConnection): boolean =>
      socket.direction === 'inbound' && hostOf(socket.remoteAddr.toString()) === hostOf(address)
    return this.#activeWithin(withinMs).some(isFromHost)
  }

  /** Returns whether a pending connection with this peer was active within the last `withinMs`. */
  isProgressing(peer: string, withinMs: number): boolean {
    return this.#activeWithin(withinMs).some((pending) => pending.peer === peer)
  }

  #activeWithin(withinMs: number): PendingConnection[] {
    return [...this.#bySocket.values()].filter(
      ({ lastDataAt }) => performance.now() - lastDataAt < withinMs,
    )
  }
}
