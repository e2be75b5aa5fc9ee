/**
 * Tells which user account owns a UDP socket on this machine. Linux lists that in `/proc`. On other
 * systems, no socket has a known owner.
 */
import { readFileSync } from 'node:fs'
import { isIPv6, SocketAddress } from 'node:net'
import { endianness } from 'node:os'
import { readInterfaceTable } from '../../../engine/network/interfaces.ts'
import type { Address } from '../settings.ts'
import { isSystemError } from '../storage/files.ts'

/** A snapshot of the UDP sockets on this machine. */
export interface LocalSockets {
  /** Whether an IP address belongs to this machine. */
  isLocal(host: string): boolean
  /** Returns the user ID of the socket at an address, if there is one and its owner is known. */
  ownerOf(address: Address): number | undefined
  /** The user IDs under which Asterisk usually runs: those of root and of `asterisk`. */
  readonly usualAsteriskOwners: readonly number[]
}

interface OwnedSocket extends Address {
  readonly uid: number
}

/** In a user namespace, Linux shows this one ID for all users outside of the namespace. */
const unknownUid = 65_534

export function readLocalSockets(): LocalSockets {
  const sockets = ['udp', 'udp6'].flatMap((table) =>
    parseSocketTable(readIfAvailable(`/proc/self/net/${table}`)),
  )
  const localHosts = Object.values(readInterfaceTable()).flatMap((infos = []) =>
    infos.map(({ address }) => address),
  )
  const asteriskUid = /^asterisk:[^:]*:(\d+):/m.exec(readIfAvailable('/etc/passwd'))?.[1]

  return {
    isLocal: (host) => host.startsWith('127.') || localHosts.includes(host),
    ownerOf({ host, port }) {
      const receivingHosts = isIPv6(host) ? [host, '::'] : [host, '0.0.0.0', '::']
      const owners = sockets
        .filter((socket) => socket.port === port && receivingHosts.includes(socket.host))
        .map(({ uid }) => uid)
      return new Set(owners).size === 1 && owners[0] !== unknownUid ? owners[0] : undefined
    },
    usualAsteriskOwners: asteriskUid === undefined ? [0] : [0, Number(asteriskUid)],
  }
}

function readIfAvailable(file: string): string {
  try {
    return readFileSync(file, 'utf8')
  } catch (error) {
    if (!isSystemError(error)) throw error
    return ''
  }
}

/** Each row has the local address in its second column, and the user ID in its eighth. */
function parseSocketTable(table: string): OwnedSocket[] {
  const rows = table.matchAll(/^ *\d+: ([\dA-F]+):([\dA-F]+)(?: +\S+){5} +(\d+)/gm)
  return Array.from(rows, ([, host = '', port = '', uid]) => ({
    host: decodeHost(host),
    port: Number.parseInt(port, 16),
    uid: Number(uid),
  }))
}

/** The table has an IP address as 32-bit words in the byte order of this machine. */
function decodeHost(hex: string): string {
  const bytes = Buffer.from(hex, 'hex')
  if (endianness() === 'LE') bytes.swap32()
  if (bytes.length === 4) return bytes.join('.')

  const groups = bytes.toString('hex').match(/.{4}/g) ?? []
  return new SocketAddress({ address: groups.join(':'), family: 'ipv6' }).address
}
