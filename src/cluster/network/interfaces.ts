/** The network interfaces of this machine. */
import { BlockList } from 'node:net'
import { networkInterfaces, type NetworkInterfaceInfo } from 'node:os'
import { isBug } from '../telemetry.ts'

export type InterfaceTable = ReturnType<typeof networkInterfaces>

export interface NetworkInterface {
  readonly name: string
  readonly infos: readonly NetworkInterfaceInfo[]
}

let cachedTable: InterfaceTable = {}

/**
 * The interfaces that have a link and an address. To list them takes a file descriptor: while none
 * is free, the last list is returned.
 */
export function readInterfaceTable(): InterfaceTable {
  try {
    cachedTable = networkInterfaces()
  } catch (error) {
    // Interfaces seldom change, and `OwnAddresses` logs the same failure.
    if (isBug(error)) throw error
  }
  return cachedTable
}

export function listInterfaces(): NetworkInterface[] {
  return Object.entries(readInterfaceTable()).map(([name, infos = []]) => ({ name, infos }))
}

/** Whether an IP address is in a subnet of this interface, or has it as its IPv6 zone. */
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
