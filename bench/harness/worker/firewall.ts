import { subscribe } from 'node:diagnostics_channel'
import type { Socket } from 'node:net'

/**
 * Simulates a network partition without needing privileges. While the firewall is closed, it
 * destroys every existing and new socket of this process.
 */
export class Firewall {
  readonly #sockets = new Set<Socket>()
  #isOpen = true

  install(): void {
    for (const channel of ['net.client.socket', 'net.server.socket']) {
      subscribe(channel, (message) => this.#onSocket((message as { socket: Socket }).socket))
    }
  }

  close(): void {
    this.#isOpen = false
    for (const socket of this.#sockets) reset(socket)
  }

  open(): void {
    this.#isOpen = true
  }

  #onSocket(socket: Socket): void {
    this.#sockets.add(socket)
    socket.once('close', () => this.#sockets.delete(socket))

    // Reset on the next tick, because Node.js announces an outgoing socket before calling
    // `connect`, which would revive a destroyed socket.
    if (!this.#isOpen) process.nextTick(reset, socket)
  }
}

function reset(socket: Socket): void {
  // A new socket has no error listener yet, so the error from `destroy` would otherwise crash the
  // process.
  socket.once('error', () => {})
  socket.destroy(new Error('network partition'))
}
