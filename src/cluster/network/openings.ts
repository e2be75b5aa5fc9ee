/**
 * The connections that do not carry messages yet. On a busy machine or a slow link, it takes many
 * seconds until they do.
 */
import type { MultiaddrConnection } from '@libp2p/interface'
import { hostOf } from './address.ts'

interface Opening {
  readonly socket: MultiaddrConnection
  /** The peer is known after the handshake. */
  peer?: string
  /** When the last bytes arrived. */
  dataAt: number
}

export class Openings {
  readonly #openings = new Map<MultiaddrConnection, Opening>()

  add(socket: MultiaddrConnection): void {
    if (this.#openings.has(socket) || socket.status !== 'open') return

    const opening = { socket, dataAt: performance.now() }
    this.#openings.set(socket, opening)
    socket.addEventListener('close', () => this.#openings.delete(socket))
    socket.addEventListener('message', () => {
      opening.dataAt = performance.now()
    })
  }

  /** Call it when the handshake has shown the peer of a socket. */
  identify(socket: MultiaddrConnection, peer: string): void {
    this.add(socket)
    const opening = this.#openings.get(socket)
    if (opening !== undefined) opening.peer = peer
  }

  /** Call it when the messages of this peer arrive. */
  end(peer: string): void {
    for (const [socket, opening] of this.#openings) {
      if (opening.peer === peer) this.#openings.delete(socket)
    }
  }

  /** Whether the host of this address has dialled, and has sent bytes within this time. */
  isArriving(address: string, withinMs: number): boolean {
    const isFromHost = ({ socket }: Opening): boolean =>
      socket.direction === 'inbound' && hostOf(socket.remoteAddr.toString()) === hostOf(address)
    return this.#activeWithin(withinMs).some(isFromHost)
  }

  /** Whether a peer has sent bytes within this time. */
  isProgressing(peer: string, withinMs: number): boolean {
    return this.#activeWithin(withinMs).some((opening) => opening.peer === peer)
  }

  #activeWithin(ms: number): Opening[] {
    return [...this.#openings.values()].filter(({ dataAt }) => performance.now() - dataAt < ms)
  }
}
