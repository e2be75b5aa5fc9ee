/**
 * Admission decides by its address whether a host may connect with a node that has no cluster key.
 */
import { BlockList, isIP } from 'node:net'
import type { Clock, Log } from '../environment.ts'
import { hostOf } from './address.ts'
import { resolveName } from './resolver.ts'

/** Strangers must not make this node ask a name server more often. */
const lookupMs = 5000
/** Each refused host is logged once in this time, up to a number of hosts. */
const logged = { everyMs: 3_600_000, hostsMax: 100 }

const familyOf = (host: string): 'ipv4' | 'ipv6' => (isIP(host) === 6 ? 'ipv6' : 'ipv4')

/** Loopback, link-local and private networks. VPNs use 100.64/10 and fc00::/7. */
const privateNetworks = new BlockList()
for (const network of '127.0.0.0/8 169.254.0.0/16 10.0.0.0/8 172.16.0.0/12 192.168.0.0/16 100.64.0.0/10 ::1/128 fe80::/10 fc00::/7'.split(
  ' ',
)) {
  const [base = '', bits] = network.split('/')
  privateNetworks.addSubnet(base, Number(bits), familyOf(base))
}

/** Whether a multiaddress has an IP address that the Internet does not reach. */
export const isPrivate = (address: string): boolean =>
  privateNetworks.check(hostOf(address), familyOf(hostOf(address)))

export class Admission {
  readonly #refused = new Set<string>()
  #refusedSince = Number.NEGATIVE_INFINITY
  /** The last lookup of the names among the known addresses, and when it ended. */
  #named = { hosts: Promise.resolve<string[]>([]), at: Number.NEGATIVE_INFINITY }

  constructor(
    /**
     * The multiaddresses of the peers that the user named, of members, and of servers that
     * discovery heard.
     */
    readonly known: () => readonly string[],
    readonly clock: Clock,
    readonly log: Log,
    /** Cancels the lookups. */
    readonly signal: AbortSignal,
  ) {}

  /** Whether the host at this multiaddress may begin a handshake. */
  async admits(address: string): Promise<boolean> {
    if (isPrivate(address)) return true
    const [host, known] = [hostOf(address), this.known().map(hostOf)]
    if (
      includes(known, host) ||
      includes(await this.#lookUp(known.filter((each) => isIP(each) === 0)), host)
    )
      return true
    this.#logRefusal(host)
    return false
  }

  #lookUp(names: readonly string[]): Promise<string[]> {
    if (this.clock.now() >= this.#named.at + lookupMs) {
      const found = Promise.all(
        [...new Set(names)].map((name) => resolveName(name, this.signal).catch(() => [])),
      )
      const hosts = found
        .then((all) => all.flat())
        .finally(() => (this.#named.at = this.clock.now()))
      this.#named = { hosts, at: Number.POSITIVE_INFINITY }
    }
    return this.#named.hosts
  }

  #logRefusal(host: string): void {
    const now = this.clock.now()
    if (now >= this.#refusedSince + logged.everyMs) {
      this.#refused.clear()
      this.#refusedSince = now
    }
    if (this.#refused.has(host) || this.#refused.size >= logged.hostsMax) return
    this.#refused.add(host)
    this.log.warn(
      `${host} was refused: without a cluster key, only servers of private and local networks and named peers are let in. ` +
        'If it is a server of yours, run "lampfield invite" here and "lampfield join" there.',
    )
  }
}

/** An IPv6 address can be written in several ways. */
function includes(hosts: readonly string[], host: string): boolean {
  const list = new BlockList()
  for (const each of hosts) if (isIP(each) > 0) list.addAddress(each, familyOf(each))
  return list.check(host, familyOf(host))
}
