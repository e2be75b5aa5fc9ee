/**
 * Asks the local network once for the nodes of this cluster, with `@libp2p/mdns`. `Discovery`
 * announces this node and answers the queries of others.
 *
 * The detours here are for `@libp2p/mdns` 12.0.34 and its `multicast-dns` 7.2.5. They list the
 * network cards when their socket opens, for each query that they hear, and every five seconds.
 * That throws while no file descriptor is free, in callbacks where nothing can catch it.
 */
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { networkInterfaces } from 'node:os'
import { setImmediate, setTimeout as sleep } from 'node:timers/promises'
import { start, stop, type ComponentLogger } from '@libp2p/interface'
import { mdns, type MulticastDNSComponents } from '@libp2p/mdns'
import { reachable } from './address.ts'

/** Nodes answer within a second, and the library must stop before its timer of five seconds. */
const listenMs = 2000
/** The library passes on any multiaddress, also a name. */
const tcpAddress = /^\/ip[46]\/[^/]+\/tcp\/\d+$/

/**
 * Resolves when the library has stopped, and never rejects: without the query, nodes still hear
 * each other's announcements.
 */
export async function queryOnce(
  serviceTag: string,
  logger: ComponentLogger,
  signal: AbortSignal,
  onPeer: (peer: string, addresses: string[]) => void,
): Promise<void> {
  // The library needs addresses only for answers, and libp2p's address manager would list the
  // network cards.
  const addressManager = { getAddresses: () => [] } as Partial<
    MulticastDNSComponents['addressManager']
  >
  const service = mdns({ serviceTag, broadcast: false })({
    addressManager,
    logger,
  } as MulticastDNSComponents)
  service.addEventListener('peer', ({ detail: { id, multiaddrs } }) =>
    onPeer(
      id.toString(),
      reachable(multiaddrs.filter((address) => tcpAddress.test(address.toString()))),
    ),
  )
  try {
    await trySocket()
    if (signal.aborted) return
    // The library reports a failed bind within this turn of the event loop, and has no listener for
    // it once it is stopped.
    await Promise.allSettled([
      sleep(listenMs, undefined, { signal }),
      start(service),
      setImmediate(),
    ])
    await stop(service)
  } catch {
    // No file descriptor is free, or this machine has no IPv4.
  }
}

/**
 * Makes the system calls that the library makes when its socket opens, where their errors can be
 * caught. It must start in the same turn.
 */
async function trySocket(): Promise<void> {
  const socket = createSocket('udp4')
  try {
    await once(socket.bind({ port: 0, exclusive: true }), 'listening')
    networkInterfaces()
    socket.setMulticastTTL(255)
    socket.setMulticastLoopback(true)
  } finally {
    socket.close()
  }
}
