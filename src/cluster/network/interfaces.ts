/** The network interfaces (cards) of this machine. */
import { BlockList } from 'node:net'
import { networkInterfaces, type NetworkInterfaceInfo } from 'node:os'
import { isBug } from '../telemetry.ts'

export type Cards = ReturnType<typeof networkInterfaces>

export interface Card {
  readonly name: string
  readonly infos: readonly NetworkInterfaceInfo[]
}

let known: Cards = {}

/**
 * The interfaces that have a link and an address. To list them takes a file descriptor: while none
 * is free, the last list is returned.
 */
export function networkCards(): Cards {
  try {
    known = networkInterfaces()
  } catch (error) {
    // Interfaces seldom change, and `OwnAddresses` logs the same failure.
    if (isBug(error)) throw error
  }
  return known
}

export function listCards(): Card[] {
  return Object.entries(networkCards()).map(([name, infos = []]) => ({ name, infos }))
}

/** Whether an IP address is in a subnet of this interface, or has it as its IPv6 zone. */
export function isOnNetworkOf({ name, infos }: Card, host: string): boolean {
  const [address = '', zone] = host.split('%')
  if (zone !== undefined) return zone === name

  const subnets = new BlockList()
  for (const { cidr, family } of infos) {
    const [base, bits] = cidr?.split('/') ?? []
    if (base !== undefined) {
      subnets.addSubnet(base, Number(bits), family === 'IPv4' ? 'ipv4' : 'ipv6')
    }
  }
  return subnets.check(address, address.includes(':') ? 'ipv6' : 'ipv4')
}

export function isOnLocalNetwork(host: string): boolean {
  return listCards().some((card) => isOnNetworkOf(card, host))
}
