import { subscribe } from 'node:diagnostics_channel'
import type { Socket } from 'node:net'

/** A network partition without privileges: while closed, it resets each socket of this process. */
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

    // Node.js announces an outgoing socket before it connects, which would undo the reset.
    if (!this.#isOpen) process.nextTick(reset, socket)
  }
}

function reset(socket: Socket): void {
  // A new socket has no listener yet for the error that follows.
  socket.once('error', () => {})
  socket.destroy(new Error('network partition'))
}
