/**
 * Wraps the UDP socket that the node uses for SIP, so that Asterisk and the node can be addressed
 * by host name. This is needed for containers, whose IP addresses change. The code that uses the
 * socket sees only the names.
 */
import { lookup } from 'node:dns/promises'
import { BlockList, isIP } from 'node:net'
import type { Cancel } from '../../../engine/basics/abort.ts'
import type { Clock } from '../../../engine/basics/clock.ts'
import { readInterfaceTable } from '../../../engine/network/interfaces.ts'
import type { Node } from '../../../engine/node/node.ts'
import type { Udp, UdpSocket } from './udp.ts'

/**
 * Interval between DNS lookups of Asterisk's host name. It is short because a replaced container
 * comes back with a new address within seconds.
 */
const lookupIntervalMs = 2000

const resolveHost = async (host: string): Promise<string> =>
  isIP(host) > 0 ? host : (await lookup(host, 4)).address

/**
 * Chooses the local address to listen on: one on the same subnet as `peer`, or else
 * `resolvedAddress`. This matters for a container on several Docker networks. Docker resolves the
 * container's name to the address on the first network, which the peer may not be on.
 */
function findLocalAddressFor(peer: string, resolvedAddress: string): string {
  const interfaces = Object.values(readInterfaceTable()).flatMap((infos = []) =>
    infos.filter(({ family }) => family === 'IPv4'),
  )
  const addressesOnPeerSubnet = interfaces.flatMap(({ address, cidr }) => {
    const subnet = new BlockList()
    subnet.addSubnet(address, Number(cidr?.split('/')[1] ?? 32))
    return subnet.check(peer) ? [address] : []
  })
  return addressesOnPeerSubnet.includes(resolvedAddress) ||
    addressesOnPeerSubnet.includes(peer) ||
    peer.startsWith('127.')
    ? resolvedAddress
    : (addressesOnPeerSubnet[0] ?? resolvedAddress)
}

/**
 * Wraps `udp` so that it accepts host names, and keeps working when the address behind a name
 * changes. `peer` is Asterisk's host name or address. The name does not have to resolve yet.
 */
export function withHostResolution(
  udp: Udp,
  peer: string,
  clock: Clock,
  node: Pick<Node, 'internals'>,
): Udp {
  let peerAddress = isIP(peer) > 0 ? peer : undefined
  let localAddress = ''
  const resolvePeer = async (onError: (error: Error) => void): Promise<void> => {
    try {
      peerAddress = await resolveHost(peer)
    } catch (error) {
      // Forget Asterisk's address only if its name no longer exists, not if the DNS server is
      // failing.
      if ((error as NodeJS.ErrnoException).code === 'ENOTFOUND') peerAddress = undefined
      onError(error as Error)
    }
  }

  return {
    async bind({ host: localHost, port }, onDatagram, onError) {
      const bind = (host: string): Promise<UdpSocket> =>
        udp.bind(
          { host, port },
          (data, from) =>
            onDatagram(data, from.host === peerAddress ? { ...from, host: peer } : from),
          onError,
        )

      const resolvedAddress = await resolveHost(localHost)
      localAddress = resolvedAddress
      let socket = await bind(resolvedAddress)
      let isOpen = true
      let cancelNextLookup: Cancel = () => {}

      const rebindTo = async (host: string): Promise<void> => {
        const newSocket = await bind(host)
        if (!isOpen) return newSocket.close()
        socket.close()
        socket = newSocket
        localAddress = host
      }

      const trackAddressChanges = async (): Promise<void> => {
        await resolvePeer(onError)
        const desiredAddress =
          isIP(localHost) > 0 || peerAddress === undefined
            ? localAddress
            : findLocalAddressFor(peerAddress, resolvedAddress)
        if (desiredAddress !== localAddress) await rebindTo(desiredAddress).catch(onError)
      }

      const scheduleLookup = (): void => {
        if (!isOpen || isIP(peer) > 0) return
        cancelNextLookup = clock.after(lookupIntervalMs, () => {
          node.internals.runInBackground(
            `the lookup of ${peer}`,
            trackAddressChanges().finally(scheduleLookup),
          )
        })
      }

      await trackAddressChanges()
      scheduleLookup()
      return {
        send(text, to) {
          const host = to.host === peer ? peerAddress : to.host
          if (host !== undefined) socket.send(text, { ...to, host })
        },
        close() {
          isOpen = false
          cancelNextLookup()
          socket.close()
        },
      }
    },
    isPortClosed: async (_, { port }) =>
      peerAddress === undefined || udp.isPortClosed(localAddress, { host: peerAddress, port }),
    readLocalSockets() {
      const sockets = udp.readLocalSockets()
      const toAddress = (host: string): string => (host === peer ? (peerAddress ?? host) : host)
      return {
        ...sockets,
        isLocal: (host) => sockets.isLocal(toAddress(host)),
        ownerOf: ({ host, port }) => sockets.ownerOf({ host: toAddress(host), port }),
      }
    },
  }
}
