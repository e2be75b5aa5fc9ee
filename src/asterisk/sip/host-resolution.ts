/**
 * UDP between hosts that are known by name, such as containers. Their addresses change, and the
 * rest of the bridge sees only the names.
 */
import { lookup } from 'node:dns/promises'
import { BlockList, isIP } from 'node:net'
import type { Cancel, Clock } from '../../cluster/environment.ts'
import { readInterfaceTable } from '../../cluster/network/interfaces.ts'
import type { Udp, UdpSocket } from './udp.ts'

/** A container that is replaced has another address within seconds. */
const lookupIntervalMs = 2000

const resolveHost = async (host: string): Promise<string> =>
  isIP(host) > 0 ? host : (await lookup(host, 4)).address

/**
 * The address of this host on the network of the peer. Docker resolves the own name to that on the
 * first network, which can be another one.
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

/** `peer` is the host of Asterisk. It need not exist yet. */
export function withHostResolution(udp: Udp, peer: string, clock: Clock): Udp {
  let peerAddress = isIP(peer) > 0 ? peer : undefined
  let localAddress = ''
  const resolvePeer = async (onError: (error: Error) => void): Promise<void> => {
    try {
      peerAddress = await resolveHost(peer)
    } catch (error) {
      // While the name server fails, the last address stays.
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
        if (isOpen && isIP(peer) === 0) {
          cancelNextLookup = clock.after(lookupIntervalMs, () => void trackAddressChanges())
        }
      }

      await trackAddressChanges()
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
  }
}
