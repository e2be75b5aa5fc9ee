/**
 * Lists this machine's network interfaces, and checks whether an address is on one of their
 * networks.
 */
import { BlockList } from 'node:net'
import { networkInterfaces, type NetworkInterfaceInfo } from 'node:os'
import { isBug } from '../basics/telemetry.ts'

export type InterfaceTable = ReturnType<typeof networkInterfaces>

export interface NetworkInterface {
  readonly name: string
  readonly infos: readonly NetworkInterfaceInfo[]
}

/** Slightly longer than the interval at which discovery lists the interfaces anyway. */
const maxCacheAgeMs = 1100

let cachedTable: InterfaceTable = {}
let cachedAt = Number.NEGATIVE_INFINITY

function refreshCache(): void {
  cachedTable = networkInterfaces()
  cachedAt = performance.now()
}

/**
 * Returns the interfaces as they were at most `maxCacheAgeMs` ago, for callers that poll. Each
 * listing takes a dozen system calls. Throws if the interfaces cannot be listed.
 */
export function recentInterfaceTable(): InterfaceTable {
  if (performance.now() >= cachedAt + maxCacheAgeMs) refreshCache()
  return cachedTable
}

/**
 * Returns the network interfaces that are up and have an address. Listing them needs a file
 * descriptor, so if the process has run out of descriptors, the previous result is returned.
 */
export function readInterfaceTable(): InterfaceTable {
  try {
    refreshCache()
  } catch (error) {
    // If the interfaces cannot be listed, fall back to the cached list, because they rarely change.
    // Do not log the failure, since `OwnAddresses` already does.
    if (isBug(error)) throw error
  }
  return cachedTable
}

export function listInterfaces(): NetworkInterface[] {
  return Object.entries(readInterfaceTable()).map(([name, infos = []]) => ({ name, infos }))
}

/**
 * Returns whether an IP address is in one of the interface's subnets, or names the interface as its
 * IPv6 zone.
 */
export function isOnNetworkOf({ name, infos }: NetworkInterface, host: string): boolean {
  const [address = '', zone] = host.split('%')
  if (zone !== undefined) return zone === name

  const subnets = new BlockList()
  for (const { cidr, family } of infos) {
    const [base, prefixLength] = cidr?.split('/') ?? []
    if (base !== undefined) {
      subnets.addSubnet(base, Number(prefixLength), family === 'IPv4' ? 'ipv4' : 'ipv6')
    }
  }
  return subnets.check(address, address.includes(':') ? 'ipv6' : 'ipv4')
}

export function isOnLocalNetwork(host: string): boolean {
  return listInterfaces().some((iface) => isOnNetworkOf(iface, host))
}
