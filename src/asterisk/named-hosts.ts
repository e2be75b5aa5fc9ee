/** UDP between hosts that are known by name, such as containers. Their addresses change, and the rest of the bridge sees only the names. */
import { lookup } from 'node:dns/promises'
import { isIP } from 'node:net'
import type { Cancel, Clock } from '../cluster/environment.ts'
import type { Udp } from './machine.ts'

/** A container that is replaced has another address within seconds. */
const lookupMs = 2000

const addressOf = async (host: string): Promise<string> => (isIP(host) > 0 ? host : (await lookup(host, 4)).address)

/** `peer` is the host of Asterisk. It need not exist yet. */
export function withNames(udp: Udp, peer: string, clock: Clock): Udp {
  let peerAddress = isIP(peer) > 0 ? peer : undefined
  let ownAddress = ''
  const refresh = async (): Promise<void> => {
    // While the name server fails, the last address stays.
    peerAddress = await addressOf(peer).catch(({ code }: NodeJS.ErrnoException) => (code === 'ENOTFOUND' ? undefined : peerAddress))
  }
  return {
    async bind({ host: own, port }, receive, failed) {
      ownAddress = await addressOf(own)
      const socket = await udp.bind(
        { host: ownAddress, port },
        (data, from) => receive(data, from.host === peerAddress ? { ...from, host: peer } : from),
        failed,
      )
      let isOpen = true
      let cancel: Cancel = () => {}
      const follow = async (): Promise<void> => {
        await refresh()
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
    isClosed: async (_, { port }) => peerAddress === undefined || udp.isClosed(ownAddress, { host: peerAddress, port }),
  }
}
