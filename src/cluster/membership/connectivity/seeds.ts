/**
 * Addresses at which any peer may answer: the option `peers`, with DNS, and those of the roster.
 */
import type { Clock } from '../../environment.ts'
import { isDnsAddress } from '../../network/address.ts'
import type { Network } from '../../network/network.ts'
import type { Telemetry } from '../../telemetry.ts'
import type { DialAttempts } from './contact.ts'
import { longAttemptPeriod, type PendingDials } from './pending-dials.ts'

/**
 * A name is looked up again after this time. That is soon while this node is alone or an address
 * fails, because servers can have come or moved.
 */
const lookupIntervalMs = { fast: 3000, normal: 30_000 }

/** A name server that works answers within this time, also across a WAN link. */
const dnsTimeoutMs = 1500

/** Unless its link is slow, a node completes a handshake in this time. A frozen one only accepts TCP. */
export const handshakeTimeoutMs = 5500

export interface Seed extends DialAttempts {
  readonly address: string
  readonly addedAt: number
  /** `configured` if the user gave the address, or a name that has it. */
  kind: 'configured' | 'remembered'
  nextAt: number
  /** The peer that answered there last. */
  peer: string | undefined
  /** Until then the first messages of that peer can be on their way. */
  connectingUntil: number
}

/** A host name that the user gave. */
interface DnsName {
  readonly configuredAt: number
  /** Undefined until the first look-up has ended. */
  addresses: readonly string[] | undefined
  /** When the last look-up ended. Infinite during one. */
  lookedUpAt: number
}

export class Seeds {
  #configured: readonly string[] = []
  #remembered: readonly string[] = []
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

  /** The configured names without an address, and the addresses at which no server answers. */
  get unanswered(): string[] {
    return [...new Set(this.#configured)].flatMap((configuredAddress) => {
      if (this.#addressesOf(configuredAddress)?.length === 0) return configuredAddress
      const unansweredSeeds = this.#seedsOf(configuredAddress).filter((seed) =>
        this.#isUnanswered(seed),
      )
      return unansweredSeeds.map(({ address }) => address)
    })
  }

  /** Whether a configured server can still turn out to be there, behind a slow link or slow DNS. */
  get isConnecting(): boolean {
    const isSeedConnecting = (seed: Seed): boolean =>
      seed.peer === undefined ? !this.#isUnanswered(seed) : this.clock.now() < seed.connectingUntil
    return this.#unresolvedNames().length > 0 || this.#hasConfiguredSeed(isSeedConnecting)
  }

  /**
   * Whether the first dial of a configured server is under way, or any dial has reached a server
   * that is not among these neighbours yet. Unlike `isConnecting`, it is soon false for a dead
   * address, a frozen node or a silent name server.
   */
  isInFirstDial(neighbours: readonly string[]): boolean {
    const isSeedConnecting = ({
      address,
      peer,
      failures,
      addedAt,
      connectingUntil,
    }: Seed): boolean => {
      if (peer !== undefined)
        return !neighbours.includes(peer) && this.clock.now() < connectingUntil
      if (failures > 0) return this.dials.expectsHandshake(address, handshakeTimeoutMs)

      // A first dial can wait for a free slot. Its time counts from when the seed was added, or a
      // frozen server at the end of a long list would delay the start by that wait.
      return (
        this.clock.now() < addedAt + handshakeTimeoutMs || this.dials.expectsHandshake(address, 0)
      )
    }
    const isNew = ({ configuredAt }: DnsName): boolean =>
      this.clock.now() < configuredAt + dnsTimeoutMs
    return this.#unresolvedNames().some(isNew) || this.#hasConfiguredSeed(isSeedConnecting)
  }

  replace(configured: readonly string[], remembered: readonly string[]): void {
    this.#configured = configured
    this.#remembered = remembered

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

  /** Begins the look-ups that are due. Each promise resolves when the seeds have its result. */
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
      // The old addresses stay when the name server fails.
      this.telemetry.onFailure(`the DNS lookup of ${configuredAddress}`, error)
      name.addresses ??= []
    }
    name.lookedUpAt = this.clock.now()
    this.#rebuildSeeds()
  }

  /** An address that stays a seed keeps its attempts. */
  #rebuildSeeds(): void {
    const configured = new Set(
      this.#configured.flatMap((configuredAddress) => this.#addressesOf(configuredAddress) ?? []),
    )
    const previousSeeds = new Map(this.#all.map((seed) => [seed.address, seed]))

    this.#all = [...new Set([...configured, ...this.#remembered])].map((address) => {
      const seed = previousSeeds.get(address) ?? createSeed(address, this.clock.now())
      seed.kind = configured.has(address) ? 'configured' : 'remembered'
      return seed
    })
  }

  /** Undefined for a name whose first look-up has not ended. */
  #addressesOf(configuredAddress: string): readonly string[] | undefined {
    const name = this.#dnsNames.get(configuredAddress)
    return name === undefined ? [configuredAddress] : name.addresses
  }

  /** The names whose first look-up has not ended. */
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

  /** Whether the address has had time for the slowest link. */
  #isUnanswered({ address, failures }: Seed): boolean {
    return failures >= longAttemptPeriod.unknown && !this.dials.isInHandshake(address)
  }
}

function createSeed(address: string, addedAt: number): Seed {
  return {
    address,
    addedAt,
    kind: 'remembered',
    nextAt: 0,
    failures: 0,
    peer: undefined,
    connectingUntil: 0,
  }
}
