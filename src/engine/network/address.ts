/**
 * Converts between user-written addresses and libp2p multiaddresses, validates the addresses that
 * other hosts send, and chooses the addresses that a node listens on.
 */
import { hash } from 'node:crypto'
import { BlockList, isIP } from 'node:net'
import { resolve } from 'node:path'
import { multiaddr } from '@multiformats/multiaddr'
import { invalidArgument } from '../model/error.ts'

const defaultPort = 4001
const maxAddressLength = 400
/**
 * A node can derive a stable listening port from its data directory's path. These ports lie below
 * Linux's ephemeral port range, so outgoing connections never occupy them.
 */
const dataDirectoryPortRange = { first: 24_000, count: 8000 }

/** Parses an address to listen on into a multiaddress. A bare IP address gets the default port. */
export function parseListenAddress(input: string): string {
  return isIP(input) > 0 ? parsePeerAddress(input) : parseAddress(input)
}

/**
 * Parses the address of another node into a multiaddress. The port is optional, as in
 * `pbx2.example.com`, `10.0.0.7` or `fd00::7`.
 */
export function parsePeerAddress(input: string): string {
  if (isIP(input) === 6) return parseAddress(`[${input}]:${defaultPort}`)

  const lacksPort = /^(?!\d+$)[\w.-]+$/.test(input)
  return parseAddress(lacksPort ? `${input}:${defaultPort}` : input)
}

/**
 * Parses `10.0.0.7:4001`, `pbx2.example.com:4001`, `[fd00::7]:4001` or a multiaddress, and returns
 * a multiaddress. A trailing peer ID is removed, because it would be valid for only one
 * incarnation.
 */
export function parseAddress(input: string): string {
  const address = hostAndPortToMultiaddr(input) ?? input
  if (input.length <= maxAddressLength && isTcpMultiaddr(address)) {
    return address.replace(/\/p2p\/[^/]+$/, '')
  }

  throw invalidArgument(
    `"${input.slice(0, 60)}" is not an address: write 10.0.0.7:4001, pbx2.example.com:4001, [fd00::7]:4001 or /ip4/10.0.0.7/tcp/4001`,
  )
}

function hostAndPortToMultiaddr(input: string): string | undefined {
  const [, ip6, host = '', port] = /^(?:\[([^\]]+)\]|([^:[\]/\s]+)):(\d{1,5})$/.exec(input) ?? []
  if (port === undefined) return undefined

  const tcp = `tcp/${Number(port)}`
  if (ip6 !== undefined) return isIP(ip6) === 6 ? `/ip6/${ip6}/${tcp}` : undefined
  return `/${isIP(host) === 4 ? 'ip4' : 'dns4'}/${host}/${tcp}`
}

function isTcpMultiaddr(address: string): boolean {
  try {
    const [, , , transport, port] = multiaddr(address).toString().split('/')
    return transport === 'tcp' && Number(port) <= 65_535
  } catch {
    return false
  }
}

/** The unspecified, multicast and broadcast addresses, which name no single host. */
const hostlessAddresses = new BlockList()
hostlessAddresses.addAddress('0.0.0.0')
hostlessAddresses.addSubnet('224.0.0.0', 4)
hostlessAddresses.addAddress('255.255.255.255')
hostlessAddresses.addAddress('::', 'ipv6')
hostlessAddresses.addSubnet('ff00::', 8, 'ipv6')

/**
 * Returns whether a multiaddress consists of one host's IP address and a TCP port, which is how
 * every release lists its own addresses. Apply this wherever an address enters the node, other than
 * from its options: mDNS, a member's description, identify, DNS and the store.
 */
export function isDialable(address: string): boolean {
  const [, version, host = '', port] =
    /^\/ip([46])\/([\da-f.:]+)\/tcp\/([1-9]\d{0,4})$/.exec(address) ?? []
  if (isIP(host) !== Number(version) || Number(port) > 65_535) return false
  return !hostlessAddresses.check(host, version === '6' ? 'ipv6' : 'ipv4')
}

/** The addresses of a server, as in its description and in the store. */
interface AddressLists {
  readonly addresses: readonly string[]
  readonly observedAddresses?: readonly string[]
}

/** Returns a copy of a server's record that has only the accepted addresses. */
export function filterAddresses<Server extends AddressLists>(
  server: Server,
  isAccepted: (address: string) => boolean,
): Server {
  const { addresses, observedAddresses } = server
  return {
    ...server,
    addresses: addresses.filter(isAccepted),
    ...(observedAddresses && { observedAddresses: observedAddresses.filter(isAccepted) }),
  }
}

/** Formats a multiaddress as `host:port` where possible. */
export function formatPeerAddress(address: string): string {
  const [, kind, host, , port] = address.split('/')
  if (kind === 'ip6') return `[${host}]:${port}`
  return kind === 'ip4' || kind === 'dns4' ? `${host}:${port}` : address
}

/** Returns the IP address or host name in a multiaddress. */
export const hostOf = (address: string): string => address.split('/')[2] ?? ''

/** Returns the part of a multiaddress that names the host, such as `/ip4/10.0.0.7`. */
export const withoutPort = (address: string): string => address.replace(/\/tcp\/.*/, '')

export const withoutPeerId = (address: string): string => address.replace(/\/p2p\/.*/, '')

export const portOf = (address: string): number => Number(address.split('/')[4])

export const isDnsAddress = (address: string): boolean => /^\/dns[46]?\//.test(address)

export const isLoopback = (address: string): boolean => /^\/ip(4\/127\.|6\/::1\/)/.test(address)

/**
 * Strips the peer IDs from a node's addresses, and drops loopback addresses unless there are no
 * others. A remote host that dialled a loopback address would only reach itself.
 */
export function reachableAddresses(addresses: readonly { toString(): string }[]): string[] {
  const withoutPeerIds = addresses.map((address) => withoutPeerId(address.toString()))
  const nonLoopback = withoutPeerIds.filter((address) => !isLoopback(address))
  return nonLoopback.length > 0 ? nonLoopback : withoutPeerIds
}

/**
 * Sorts another node's addresses, moving to the end any address that the local machine also has.
 * For example, every host has a loopback address, and many hosts have the same Docker bridge
 * address.
 */
export function sortRemoteFirst(
  addresses: readonly string[],
  ownAddresses: readonly string[],
): string[] {
  const isLocal = (address: string): boolean =>
    isLoopback(address) || ownAddresses.some((ownAddress) => hostOf(ownAddress) === hostOf(address))
  return addresses.toSorted((a, b) => Number(isLocal(a)) - Number(isLocal(b)))
}

interface ListenOptions {
  readonly listen: readonly string[]
  readonly dataDirectory?: string
}

/**
 * Returns the sets of addresses to try listening on, in order of preference. Later sets are
 * fallbacks in case another program is using a port. Port 0 is first replaced by a port derived
 * from the data directory, so that other nodes can find this node again after a restart.
 */
export function listenCandidates({ listen, dataDirectory }: ListenOptions): string[][] {
  if (!dataDirectory) {
    return listen.length > 0
      ? [[...listen]]
      : [wildcardAddresses(defaultPort), wildcardAddresses(0)]
  }

  const directoryPort = portOfDirectory(dataDirectory)
  if (listen.length > 0) {
    const withDirectoryPort = listen.map((address) =>
      address.replace(/\/tcp\/0$/, `/tcp/${directoryPort}`),
    )
    return [withDirectoryPort, [...listen]]
  }

  return [defaultPort, directoryPort, 0].map(wildcardAddresses)
}

function portOfDirectory(directory: string): number {
  const digest = hash('sha256', resolve(directory), 'buffer')
  return dataDirectoryPortRange.first + (digest.readUInt32LE() % dataDirectoryPortRange.count)
}

function wildcardAddresses(port: number): string[] {
  return [`/ip4/0.0.0.0/tcp/${port}`, `/ip6/::/tcp/${port}`]
}
