/**
 * Collects the hosts at which other nodes see this one, as libp2p's identify protocol reports them,
 * and derives this node's observed addresses from them.
 */
import { isDialable, isLoopback, portOf, withoutPeerId, withoutPort } from './address.ts'

/** A server can have several uplinks, but each address that no longer works delays a dial. */
const maxHosts = 3

export class ObservedHosts {
  /** Multiaddresses without a port, ordered by when they were first reported, newest first. */
  #hosts: readonly string[] = []

  /** Records the address that a peer has reported, and returns whether its host is new. */
  add(observedAddress: string, ownAddresses: readonly string[]): boolean {
    const address = withoutPeerId(observedAddress)
    const host = withoutPort(address)
    const isUsable = isDialable(address) && !isLoopback(address)
    const isKnown = this.#hosts.includes(host) || ownAddresses.map(withoutPort).includes(host)
    if (!isUsable || isKnown) return false

    this.#hosts = [host, ...this.#hosts].slice(0, maxHosts)
    return true
  }

  /**
   * Combines each host with the port on which this node listens. The port that a peer reports
   * belongs to one outgoing connection, so it is of no use to others.
   */
  addresses([firstOwnAddress]: readonly string[]): string[] {
    if (firstOwnAddress === undefined || isLoopback(firstOwnAddress)) return []
    return this.#hosts.map((host) => `${host}/tcp/${portOf(firstOwnAddress)}`)
  }
}
