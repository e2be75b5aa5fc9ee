/**
 * The connections that do not carry messages yet. On a busy machine or a slow link, it takes many
 * seconds until they do.
 */
import type { MultiaddrConnection } from '@libp2p/interface'
import { hostOf } from './address.ts'

interface Opening {
  /** Known after the handshake. */
  peer?: string
  dataAt: number
}

export class Openings {
  readonly #sockets = new Map<MultiaddrConnection, Opening>()

  /** A socket can be added again when its peer is known. */
  add(socket: MultiaddrConnection, peer?: string): void {
    const known = this.#sockets.get(socket)
    const opening = Object.assign(known ?? { dataAt: performance.now() }, { peer })
    if (known !== undefined || socket.status !== 'open') return
    this.#sockets.set(socket, opening)
    socket.addEventListener('close', () => this.#sockets.delete(socket))
    socket.addEventListener('message', () => (opening.dataAt = performance.now()))
  }

  /** The messages of this peer arrive now. */
  end(peer: string): void {
    for (const [socket, opening] of this.#sockets)
      if (opening.peer === peer) this.#sockets.delete(socket)
  }

  /**
   * Whether the host of this address has opened one, on which bytes have arrived within this time.
   */
  isArriving(address: string, withinMs: number): boolean {
    return this.#progressing(withinMs).some(
      ([{ direction, remoteAddr }]) =>
        direction === 'inbound' && hostOf(remoteAddr.toString()) === hostOf(address),
    )
  }

  /** Whether bytes have arrived from a peer within this time. */
  isProgressing(peer: string, withinMs: number): boolean {
    return this.#progressing(withinMs).some(([, opening]) => opening.peer === peer)
  }

  #progressing(withinMs: number): [MultiaddrConnection, Opening][] {
    return [...this.#sockets].filter(([, { dataAt }]) => performance.now() - dataAt < withinMs)
  }
}
