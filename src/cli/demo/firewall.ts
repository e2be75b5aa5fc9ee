/**
 * A network partition without the rights of root. The demo preloads this module into its nodes,
 * where it resets their TCP connections. The daemon knows nothing of it.
 */
import { subscribe } from 'node:diagnostics_channel'
import type { Socket } from 'node:net'

/** The message that the demo sends to the process of a node. */
export interface FirewallRules {
  readonly isBlocking: boolean
  /** Browsers always reach this port. */
  readonly webUiPort: number | undefined
}

/** The argument for `node --import`. Only a module with this query installs the firewall. */
export const firewallUrl = new URL('?preload', import.meta.url).href

function installFirewall(): void {
  const sockets = new Set<Socket>()
  let rules: FirewallRules | undefined

  const trackSocket = (socket: Socket): void => {
    sockets.add(socket)
    socket.once('close', () => sockets.delete(socket))
    // Node.js announces an outgoing socket before it connects, which would undo the reset.
    if (rules?.isBlocking === true) process.nextTick(resetSocket, socket)
  }

  subscribe('net.client.socket', (message) => trackSocket((message as { socket: Socket }).socket))
  subscribe('net.server.socket', (message) => {
    const { socket } = message as { socket: Socket }
    const isControlSocket = socket.localPort === undefined
    if (!isControlSocket && socket.localPort !== rules?.webUiPort) trackSocket(socket)
  })

  process.on('message', (message: FirewallRules) => {
    rules = message
    if (rules.isBlocking) sockets.forEach(resetSocket)
  })
  // The node must not outlive a demo that was killed, and the channel must not keep it alive.
  process.on('disconnect', () => process.exit())
  process.channel?.unref()
}

function resetSocket(socket: Socket): void {
  socket.on('error', () => {})
  socket.destroy(new Error('network partition'))
}

if (import.meta.url === firewallUrl) installFirewall()
