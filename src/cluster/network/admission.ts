/**
 * Decides by IP address which hosts may connect to this node. Only private addresses and the hosts
 * of known peers are admitted. The filter applies if the `admit` option is `known` and there is no
 * cluster key.
 */
import { BlockList, isIP } from 'node:net'
import type { Clock } from '../clock.ts'
import type { Log } from '../log.ts'
import { hostOf } from './address.ts'
import { resolveName } from './resolver.ts'

/**
 * The IP addresses of known peers' host names are cached for this long, so that an unauthorized
 * host cannot flood the name server by connecting repeatedly.
 */
const lookupCacheMs = 5000
/** A refused host is logged at most once in this interval. */
const refusalLogIntervalMs = 3_600_000
const maxLoggedHosts = 100

const familyOf = (host: string): 'ipv4' | 'ipv6' => (isIP(host) === 6 ? 'ipv6' : 'ipv4')

/** Loopback, link-local and private networks. VPNs use 100.64/10 and fc00::/7. */
const privateRanges = [
  '127.0.0.0/8',
  '169.254.0.0/16',
  '10.0.0.0/8',
  '172.16.0.0/12',
  '192.168.0.0/16',
  '100.64.0.0/10',
  '::1/128',
  'fe80::/10',
  'fc00::/7',
]
const privateNetworks = new BlockList()
for (const range of privateRanges) {
  const [base = '', prefixLength] = range.split('/')
  privateNetworks.addSubnet(base, Number(prefixLength), familyOf(base))
}

/** Returns whether a multiaddress has an IP address that is not routable on the Internet. */
export const isPrivateAddress = (address: string): boolean =>
  privateNetworks.check(hostOf(address), familyOf(hostOf(address)))

export const filtersByAddress = (options: {
  readonly admit?: 'everyone' | 'known' | undefined
  readonly clusterKeys: readonly Uint8Array[]
}): boolean => options.admit === 'known' && options.clusterKeys.length === 0

export class Admission {
  readonly #loggedHosts = new Set<string>()
  #logPeriodStartedAt = Number.NEGATIVE_INFINITY
  /** The IP addresses that the host names of known peers resolved to in the latest DNS lookup. */
  #resolvedHosts = Promise.resolve<string[]>([])
  /** When `#resolvedHosts` expires. Infinity during a lookup, so that no second one starts. */
  #resolvedHostsExpireAt = Number.NEGATIVE_INFINITY

  constructor(
    /** Returns the multiaddresses of configured seeds, members and discovered servers. */
    readonly knownAddresses: () => readonly string[],
    readonly clock: Clock,
    readonly log: Log,
    /** Cancels DNS lookups in progress. */
    readonly signal: AbortSignal,
  ) {}

  /** Resolves with whether the host at this multiaddress is allowed to start a handshake. */
  async admits(address: string): Promise<boolean> {
    if (isPrivateAddress(address)) return true

    const host = hostOf(address)
    const knownHosts = this.knownAddresses().map(hostOf)
    if (includesHost(knownHosts, host)) return true

    if (this.clock.now() >= this.#resolvedHostsExpireAt) {
      this.#resolvedHosts = this.#resolveNames(
        knownHosts.filter((knownHost) => isIP(knownHost) === 0),
      )
    }
    if (includesHost(await this.#resolvedHosts, host)) return true

    this.#logRefusal(host)
    return false
  }

  async #resolveNames(names: readonly string[]): Promise<string[]> {
    this.#resolvedHostsExpireAt = Number.POSITIVE_INFINITY
    const lookups = [...new Set(names)].map((name) =>
      resolveName(name, this.signal).catch((error: Error) => {
        this.log.debug(`the DNS lookup of ${name} failed: ${error.message}`)
        return []
      }),
    )
    const hosts = await Promise.all(lookups)

    this.#resolvedHostsExpireAt = this.clock.now() + lookupCacheMs
    return hosts.flat()
  }

  #logRefusal(host: string): void {
    const now = this.clock.now()
    if (now >= this.#logPeriodStartedAt + refusalLogIntervalMs) {
      this.#loggedHosts.clear()
      this.#logPeriodStartedAt = now
    }
    if (this.#loggedHosts.has(host) || this.#loggedHosts.size >= maxLoggedHosts) return

    this.#loggedHosts.add(host)
    this.log.warn(
      `${host} was refused: without a cluster key, only servers of private and local networks and configured peers are admitted. ` +
        'If it is a server of yours, run "lampfield invite" here and "lampfield join" there.',
    )
  }
}

/**
 * Returns whether the IP address `host` is among `hosts`. Uses `BlockList` instead of comparing
 * strings, because an IPv6 address can be written in several ways.
 */
function includesHost(hosts: readonly string[], host: string): boolean {
  const list = new BlockList()
  for (const knownHost of hosts) {
    if (isIP(knownHost) > 0) list.addAddress(knownHost, familyOf(knownHost))
  }
  return list.check(host, familyOf(host))
}
