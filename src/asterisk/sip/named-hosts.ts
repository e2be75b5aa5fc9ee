/**
 * UDP between hosts that are known by name, such as containers. Their addresses change, and the
 * rest of the bridge sees only the names.
 */
import { lookup } from 'node:dns/promises'
import { BlockList, isIP } from 'node:net'
import type { Cancel, Clock } from '../../cluster/environment.ts'
import { interfaceTable } from '../../cluster/network/interfaces.ts'
import type { Udp, UdpSocket } from './udp.ts'

/** A container that is replaced has another address within seconds. */
const lookupMs = 2000

const addressOf = async (host: string): Promise<string> =>
  isIP(host) > 0 ? host : (await lookup(host, 4)).address

/**
 * The address of this host on the network of the peer. Docker resolves the own name to that on the
 * first network, which can be another one.
 */
function addressTowards(peer: string, named: string): string {
  const interfaces = Object.values(interfaceTable()).flatMap((infos = []) =>
    infos.filter(({ family }) => family === 'IPv4'),
  )
  const near = interfaces.flatMap(({ address, cidr }) => {
    const network = new BlockList()
    network.addSubnet(address, Number(cidr?.split('/')[1] ?? 32))
    return network.check(peer) ? [address] : []
  })
  return near.includes(named) || near.includes(peer) || peer.startsWith('127.')
    ? named
    : (near[0] ?? named)
}

/** `peer` is the host of Asterisk. It need not exist yet. */
export function withNames(udp: Udp, peer: string, clock: Clock): Udp {
  let peerAddress = isIP(peer) > 0 ? peer : undefined
  let ownAddress = ''
  const refresh = async (onError: (error: Error) => void): Promise<void> => {
    try {
      peerAddress = await addressOf(peer)
    } catch (error) {
      // While the name server fails, the last address stays.
      if ((error as NodeJS.ErrnoException).code === 'ENOTFOUND') peerAddress = undefined
      onError(error as Error)
    }
  }

  return {
    async bind({ host: own, port }, onDatagram, onError) {
      const bind = (host: string): Promise<UdpSocket> =>
        udp.bind(
          { host, port },
          (data, from) =>
            onDatagram(data, from.host === peerAddress ? { ...from, host: peer } : from),
          onError,
        )

      const named = await addressOf(own)
      ownAddress = named
      let socket = await bind(named)
      let isOpen = true
      let cancel: Cancel = () => {}

      const moveTo = async (host: string): Promise<void> => {
        const next = await bind(host)
        if (!isOpen) return next.close()
        socket.close()
        socket = next
        ownAddress = host
      }

      const follow = async (): Promise<void> => {
        await refresh(onError)
        const wanted =
          isIP(own) > 0 || peerAddress === undefined
            ? ownAddress
            : addressTowards(peerAddress, named)
        if (wanted !== ownAddress) await moveTo(wanted).catch(onError)
        if (isOpen && isIP(peer) === 0) cancel = clock.after(lookupMs, () => void follow())
      }

      await follow()
      return {
        send(text, to) {
          const host = to.host === peer ? peerAddress : to.host
          if (host !== undefined) socket.send(text, { ...to, host })
        },
        close() {
          isOpen = false
          cancel()
          socket.close()
        },
      }
    },
    isClosed: async (_, { port }) =>
      peerAddress === undefined || udp.isClosed(ownAddress, { host: peerAddress, port }),
  }
}
