/** Lists the addresses at which this node can dial a member. */
import type { Member } from '../member.ts'

/**
 * Returns the addresses in the order in which to try them. Those at which the member was found come
 * first, because an advertised private address may belong to a different machine on this node's
 * network. The observed addresses are only guesses, and come last.
 */
export function dialAddressesOf({ contact, description }: Member): string[] {
  const { addresses = [], observedAddresses = [] } = description ?? {}
  return [...new Set([...contact.addresses, ...addresses, ...observedAddresses])]
}

/** Returns the member's address on the host of its current or last connection. */
export function lastAddressOf(member: Member): string | undefined {
  const host = member.contact.lastRemoteHost
  if (host === undefined) return undefined
  return dialAddressesOf(member).find((address) => address.startsWith(`${host}/`))
}
