/**
 * Maintains the list of seeds. They come from the `peers` option, whose host names are resolved
 * here, and from the known servers (`known-servers.ts`).
 */
import type { Clock } from '../../environment.ts'
import { isDnsAddress } from '../../network/address.ts'
import type { Network } from '../../network/network.ts'
import type { Telemetry } from '../../telemetry.ts'
import type { Member } from '../member.ts'
import type { Memberlist } from '../memberlist.ts'
import type { DialAttempts } from './contact.ts'
import { longTimeoutEveryNthAttempt, type PendingDials } from './pending-dials.ts'

/**
 * Interval between DNS lookups of a host name from the `peers` option. The fast interval applies
 * while this node has no connections, or while dials to one of the name's addresses fail, because
 * servers may have been added or moved.
 */
const lookupIntervalMs = { fast: 3000, normal: 30_000 }

/**
 * How long startup waits for a DNS lookup. A working name server responds within this time, even
 * across a WAN link.
 */
const dnsTimeoutMs = 1500

/**
 * Time in which a healthy node completes a handshake, unless its link is slow. A frozen process
 * still accepts TCP connections, but never completes the handshake.
 */
export const handshakeTimeoutMs = 5500

export interface Seed extends DialAttempts {
  readonly address: string
  readonly addedAt: number
  /**
   * `configured` if the user supplied the address or a name that resolves to it. Otherwise it comes
   * from the known servers, as one that a server listens on (`remembered`) or as one of its
   * observed addresses.
   */
  kind: keyof SeedAddresses
  nextAt: number
  /** When a live member was last known to be at this address. Initially `addedAt`. */
  lastReachedAt: number
  /**
   * Whether a connection to this address has closed, and no member has been reached there since.
   */
  wasNeighbour: boolean
  /** The peer ID that last responded at this address. */
  peer: string | undefined
  /**
   * Estimated time by which the peer that responded at this address will have sent its state. Until
   * then, this node treats the peer as still connecting.
   */
  connectingUntil: number
}

export interface SeedAddresses {
  readonly configured: readonly string[]
  readonly remembered: readonly string[]
  readonly observed: readonly string[]
}

/** Lookup state of a host name from the `peers` option. */
interface DnsName {
  readonly configuredAt: number
  /** The resolved addresses. Undefined until the first lookup has finished. */
  addresses: readonly string[] | undefined
  /**
   * When the last lookup finished. Infinity while a lookup is running, so that no second one
   * starts.
   */
  lookedUpAt: number
}

export class Seeds {
  #configured: readonly string[] = []
  #remembered: readonly string[] = []
  #observed: readonly string[] = []
  #dnsNames = new Map<string, DnsName>()
  #all: readonly Seed[] = []

  constructor(
    private readonly network: Pick<Network, 'lookUp'>,
    private readonly dials: PendingDials,
    private readonly clock: Clock,
    private readonly telemetry: Telemetry,
  ) {}

  get all(): readonly Seed[] {
    return this.#all
  }

  /**
   * The configured host names that do not resolve, and the configured addresses at which no server
   * responds.
   */
  get unanswered(): string[] {
    return [...new Set(this.#configured)].flatMap((configuredAddress) => {
      if (this.#addressesOf(configuredAddress)?.length === 0) return configuredAddress
      const unansweredSeeds = this.#seedsOf(configuredAddress).filter((seed) =>
        this.#isUnanswered(seed),
      )
      return unansweredSeeds.map(({ address }) => address)
    })
  }

  /**
   * Whether this node is still trying to reach a configured seed, and it is too early to give up.
   * This allows for a slow link or slow DNS.
   */
  get isConnecting(): boolean {
    const isSeedConnecting = (seed: Seed): boolean =>
      seed.peer === undefined ? !this.#isUnanswered(seed) : this.clock.now() < seed.connectingUntil
    return this.#unresolvedNames().length > 0 || this.#hasConfiguredSeed(isSeedConnecting)
  }

  /**
   * Returns whether startup should keep waiting for a configured seed. Startup waits while the
   * first dial is in progress. Once the server has responded, startup waits a limited time for it
   * to appear in `neighbours`.
   *
   * The result soon becomes false for a dead address, a frozen node or an unresponsive name server.
   * The `isConnecting` getter stays true for longer.
   */
  shouldDelayStartup(neighbours: readonly string[]): boolean {
    const isSeedConnecting = ({
      address,
      peer,
      failures,
      addedAt,
      connectingUntil,
    }: Seed): boolean => {
      if (peer !== undefined) {
        return !neighbours.includes(peer) && this.clock.now() < connectingUntil
      }
      if (failures > 0) return this.dials.expectsHandshake(address, handshakeTimeoutMs)

      // Startup waits a limited time for the first dial to each address. Measure that time from
      // when the address was added, because the dial itself may wait in a queue. Otherwise, a
      // frozen server at the end of a long list would delay startup by the queueing time too.
      return (
        this.clock.now() < addedAt + handshakeTimeoutMs || this.dials.expectsHandshake(address, 0)
      )
    }
    const isWithinDnsTimeout = ({ configuredAt }: DnsName): boolean =>
      this.clock.now() < configuredAt + dnsTimeoutMs
    return (
      this.#unresolvedNames().some(isWithinDnsTimeout) || this.#hasConfiguredSeed(isSeedConnecting)
    )
  }

  replace({ configured, remembered, observed }: SeedAddresses): void {
    this.#configured = configured
    this.#remembered = remembered
    this.#observed = observed

    const hostNames = this.network.lookUp === undefined ? [] : configured.filter(isDnsAddress)
    const createDnsName = (): DnsName => ({
      configuredAt: this.clock.now(),
      addresses: undefined,
      lookedUpAt: Number.NEGATIVE_INFINITY,
    })
    this.#dnsNames = new Map(
      hostNames.map((configuredAddress) => [
        configuredAddress,
        this.#dnsNames.get(configuredAddress) ?? createDnsName(),
      ]),
    )
    this.#rebuildSeeds()
  }

  /**
   * Starts the DNS lookups that are due. Each promise resolves once that lookup's addresses have
   * been added to the seeds.
   */
  startDueLookups(now: number, isAlone: boolean): Promise<void>[] {
    const due = [...this.#dnsNames].filter(
      ([configuredAddress, name]) => now >= this.#lookupDueAt(configuredAddress, name, isAlone),
    )
    return due.map(([configuredAddress, name]) => this.#lookUp(configuredAddress, name))
  }

  nextLookupAt(isAlone: boolean): number {
    return Math.min(
      ...[...this.#dnsNames].map(([configuredAddress, name]) =>
        this.#lookupDueAt(configuredAddress, name, isAlone),
      ),
    )
  }

  #lookupDueAt(configuredAddress: string, { lookedUpAt }: DnsName, isAlone: boolean): number {
    const needsFastRetry =
      isAlone || this.#seedsOf(configuredAddress).some(({ failures }) => failures > 0)
    return lookedUpAt + (needsFastRetry ? lookupIntervalMs.fast : lookupIntervalMs.normal)
  }

  async #lookUp(configuredAddress: string, name: DnsName): Promise<void> {
    name.lookedUpAt = Number.POSITIVE_INFINITY
    try {
      name.addresses = await this.network.lookUp?.(configuredAddress)
    } catch (error) {
      // Keep the previously resolved addresses when a lookup fails.
      this.telemetry.onFailure(`the DNS lookup of ${configuredAddress}`, error)
      name.addresses ??= []
    }
    name.lookedUpAt = this.clock.now()
    this.#rebuildSeeds()
  }

  /** A seed that was already listed keeps its retry state. */
  #rebuildSeeds(): void {
    const configured = new Set(
      this.#configured.flatMap((configuredAddress) => this.#addressesOf(configuredAddress) ?? []),
    )
    const previousSeeds = new Map(this.#all.map((seed) => [seed.address, seed]))
    const remembered = new Set(this.#remembered)

    this.#all = [...new Set([...configured, ...remembered, ...this.#observed])].map((address) => {
      const seed = previousSeeds.get(address) ?? createSeed(address, this.clock.now())
      if (configured.has(address)) seed.kind = 'configured'
      else seed.kind = remembered.has(address) ? 'remembered' : 'observed'
      return seed
    })
  }

  /**
   * Returns the addresses that a configured address resolves to, or undefined for a host name whose
   * first lookup has not finished.
   */
  #addressesOf(configuredAddress: string): readonly string[] | undefined {
    const name = this.#dnsNames.get(configuredAddress)
    return name === undefined ? [configuredAddress] : name.addresses
  }

  /** Returns the host names whose first lookup has not finished. */
  #unresolvedNames(): DnsName[] {
    return [...this.#dnsNames.values()].filter(({ addresses }) => addresses === undefined)
  }

  #hasConfiguredSeed(matches: (seed: Seed) => boolean): boolean {
    return this.#configured.some((configuredAddress) =>
      this.#seedsOf(configuredAddress).some(matches),
    )
  }

  #seedsOf(configuredAddress: string): Seed[] {
    const addresses = this.#addressesOf(configuredAddress) ?? []
    return this.#all.filter(({ address }) => addresses.includes(address))
  }

  /**
   * Returns whether a seed can be reported as not responding: two dials in a row have failed, and
   * no handshake is in progress. For a server that was never connected, the second dial has the
   * long timeout, which rules out a link that is merely slow.
   */
  #isUnanswered({ address, failures }: Seed): boolean {
    return failures >= longTimeoutEveryNthAttempt.unknown && !this.dials.isInHandshake(address)
  }
}

/**
 * Returns the members, including this node, that have responded at a seed's address or advertise
 * it. An observed address counts only for a seed of that kind: all servers behind one router share
 * it, so it does not show that a configured seed leads to this member rather than to another.
 */
export function membersAt({ address, kind, peer }: Seed, memberlist: Memberlist): Member[] {
  return memberlist.all().filter((member) => {
    const { description } = member
    const addresses = kind === 'observed' ? description?.observedAddresses : description?.addresses
    return member.peer === peer || addresses?.includes(address) === true
  })
}

function createSeed(address: string, addedAt: number): Seed {
  return {
    address,
    addedAt,
    kind: 'remembered',
    nextAt: 0,
    lastReachedAt: addedAt,
    wasNeighbour: false,
    failures: 0,
    peer: undefined,
    connectingUntil: 0,
  }
}
