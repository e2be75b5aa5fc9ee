/**
 * When a worker begins to disconnect, `node:cluster` closes the UDP socket of `@libp2p/mdns`. The
 * library does not notice, so its next query would throw in a timer and crash the process.
 */
import type { Socket } from 'node:dgram'
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import type { PeerDiscovery, Startable } from '@libp2p/interface'
import type { Telemetry } from '../../telemetry.ts'
import { decorate } from './decorate.ts'

/** Wraps `@libp2p/mdns`, so that it stops as soon as its socket is closed. */
export function stoppingWithSocket(
  discovery: PeerDiscovery & Startable,
  telemetry: Telemetry,
): PeerDiscovery {
  function start(): void | Promise<void> {
    // The library does not expose its socket, but creates it synchronously, and Node.js publishes
    // each new socket on this channel.
    subscribe('udp.socket', watchSocket)
    try {
      return discovery.start()
    } finally {
      unsubscribe('udp.socket', watchSocket)
    }
  }

  function watchSocket(message: unknown): void {
    const { socket } = message as { socket: Socket }
    socket.once('close', () => telemetry.runInBackground('stopping mDNS', stop()))
  }

  async function stop(): Promise<void> {
    try {
      await discovery.stop()
    } catch (error) {
      // The library clears its timers, and then fails to close the socket a second time.
      if ((error as NodeJS.ErrnoException).code !== 'ERR_SOCKET_DGRAM_NOT_RUNNING') throw error
    }
  }

  return decorate(discovery, { start, stop })
}
