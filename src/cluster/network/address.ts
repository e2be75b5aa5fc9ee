/** Reads the addresses that people write into multiaddresses, and chooses where a node listens. */
import { hash } from 'node:crypto'
import { isIP } from 'node:net'
import { resolve } from 'node:path'
import { multiaddr } from '@multiformats/multiaddr'
import { invalidArgument } from '../../model/error.ts'

/** The port of a node whose user chose none. */
const defaultPort = 4001
const maxAddressLength = 400
/** A data directory gets one of these ports. Linux uses none of them for outgoing connections. */
const dataDirectoryPortRange = { first: 24_000, count: 8000 }

/** Reads an address to listen on. The port can be missing. */
export function parseListenAddress(input: string): string {
  return isIP(input) > 0 ? parsePeerAddress(input) : parseAddress(input)
}

/**
 * Reads the address of another node. Its port can be missing: `pbx2.example.com`, `10.0.0.7` or
 * `fd00::7`.
 */
export function parsePeerAddress(input: string): string {
  if (isIP(input) === 6) return parseAddress(`[${input}]:${defaultPort}`)

  const lacksPort = /^(?!\d+$)[\w.-]+$/.test(input)
  return parseAddress(lacksPort ? `${input}:${defaultPort}` : input)
}

/**
 * Reads `10.0.0.7:4001`, `pbx2.example.com:4001`, `[fd00::7]:4001` or a multiaddress, and returns
 * the multiaddress. A peer ID at its end is dropped, because nodes have a new one after each start.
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

/** A multiaddress as people write it. */
export function formatPeerAddress(address: string): string {
  const [, kind, host, , port] = address.split('/')
  if (kind === 'ip6') return `[${host}]:${port}`
  return kind === 'ip4' || kind === 'dns4' ? `${host}:${port}` : address
}

/** The IP address or the name in a multiaddress. */
export const hostOf = (address: string): string => address.split('/')[2] ?? ''

export const portOf = (address: string): number => Number(address.split('/')[4])

export const isDnsAddress = (address: string): boolean => /^\/dns[46]?\//.test(address)

export const isLoopback = (address: string): boolean => /^\/ip(4\/127\.|6\/::1\/)/.test(address)

/**
 * The addresses without peer IDs. The loopback addresses of another host are those of this one, so
 * they are kept only if there are no others.
 */
export function reachableAddresses(addresses: readonly { toString(): string }[]): string[] {
  const withoutPeerIds = addresses.map((address) => address.toString().replace(/\/p2p\/.*/, ''))
  const nonLoopback = withoutPeerIds.filter((address) => !isLoopback(address))
  return nonLoopback.length > 0 ? nonLoopback : withoutPeerIds
}

/**
 * Puts last the addresses of another node that lead to this host. Every host has loopback, and many
 * have the same bridge of Docker.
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
  readonly hasSecondPort?: boolean
}

/**
 * Where a node listens. Later choices are for the case that another program has a port of the
 * earlier ones. Port 0 becomes a port that belongs to the data directory, so that other nodes find
 * this one again after a restart.
 */
export function listenCandidates({
  listen,
  dataDirectory,
  hasSecondPort,
}: ListenOptions): string[][] {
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

  const candidates = [
    wildcardAddresses(defaultPort),
    wildcardAddresses(directoryPort),
    wildcardAddresses(0),
  ]
  // Release 0.2 had only the port of the directory, and firewalls may let only that one through.
  return hasSecondPort === true
    ? [wildcardAddresses(defaultPort, directoryPort), ...candidates]
    : candidates
}

function portOfDirectory(directory: string): number {
  const digest = hash('sha256', resolve(directory), 'buffer')
  return dataDirectoryPortRange.first + (digest.readUInt32LE() % dataDirectoryPortRange.count)
}

function wildcardAddresses(...ports: readonly number[]): string[] {
  return ports.flatMap((port) => [`/ip4/0.0.0.0/tcp/${port}`, `/ip6/::/tcp/${port}`])
}
