/**
 * Addresses at which any peer may answer: the option `peers`, with DNS, and those of the roster.
 */
import type { Clock } from '../../environment.ts'
import { isName } from '../../network/address.ts'
import type { Network } from '../../network/network.ts'
import type { Telemetry } from '../../telemetry.ts'
import type { Attempts } from './contact.ts'
import { attemptsPerLong, type Dials } from './dials.ts'

/**
 * A name is looked up again after this time. That is soon while this node is alone or an address
 * fails, because servers can have come or moved.
 */
const lookUpMs = { soon: 3000, usual: 30_000 }

/** A name server that works answers within this time, also across a WAN link. */
const answerMs = 1500

/** Unless its link is slow, a node completes a handshake in this time. A frozen one only accepts TCP. */
export const handshakeMs = 5500

export interface Seed extends Attempts {
  readonly address: string
  readonly addedAt: number
  /** `configured` if the user gave the address, or a name that has it. */
  kind: 'configured' | 'remembered'
  nextAt: number
  /** The peer that answered there last. */
  peer: string | undefined
  /** Until then the first messages of that peer can be on their way. */
  opensUntil: number
}

/** A host name that the user gave. */
interface Name {
  readonly givenAt: number
  /** Undefined until the first look-up has ended. */
  addresses: readonly string[] | undefined
  /** When the last look-up ended. Infinite during one. */
  lookedUpAt: number
}

export class Seeds {
  #configured: readonly string[] = []
  #remembered: readonly string[] = []
  #names = new Map<string, Name>()
  #all: readonly Seed[] = []

  constructor(
    private readonly network: Pick<Network, 'lookUp'>,
    private readonly dials: Dials,
    private readonly clock: Clock,
    private readonly telemetry: Telemetry,
  ) {}

  get all(): readonly Seed[] {
    return this.#all
  }

  /** The configured names without an address, and the addresses at which no server answers. */
  get unanswered(): string[] {
    return [...new Set(this.#configured)].flatMap((given) => {
      if (this.#addressesOf(given)?.length === 0) return given
      const silent = this.#seedsOf(given).filter((seed) => this.#isUnanswered(seed))
      return silent.map(({ address }) => address)
    })
  }

  /** Whether a configured server can still turn out to be there, behind a slow link or slow DNS. */
  get isConnecting(): boolean {
    const isOpening = (seed: Seed): boolean =>
      seed.peer === undefined ? !this.#isUnanswered(seed) : this.clock.now() < seed.opensUntil
    return this.#unresolved().length > 0 || this.#hasConfigured(isOpening)
  }

  /**
   * Whether the first dial of a configured server is under way, or any dial has reached a server
   * that is not among these neighbours yet. Unlike `isConnecting`, it is soon false for a dead
   * address, a frozen node or a silent name server.
   */
  isInFirstDial(neighbours: readonly string[]): boolean {
    const isOpening = ({ address, peer, failures, addedAt, opensUntil }: Seed): boolean => {
      if (peer !== undefined) return !neighbours.includes(peer) && this.clock.now() < opensUntil
      if (failures > 0) return this.dials.expectsHandshake(address, handshakeMs)

      // A first dial can wait for a free slot. Its time counts from when the seed was added, or a
      // frozen server at the end of a long list would delay the start by that wait.
      return this.clock.now() < addedAt + handshakeMs || this.dials.expectsHandshake(address, 0)
    }
    const isNew = ({ givenAt }: Name): boolean => this.clock.now() < givenAt + answerMs
    return this.#unresolved().some(isNew) || this.#hasConfigured(isOpening)
  }

  replace(configured: readonly string[], remembered: readonly string[]): void {
    this.#configured = configured
    this.#remembered = remembered

    const hostNames = this.network.lookUp === undefined ? [] : configured.filter(isName)
    const newName = (): Name => ({
      givenAt: this.clock.now(),
      addresses: undefined,
      lookedUpAt: Number.NEGATIVE_INFINITY,
    })
    this.#names = new Map(hostNames.map((given) => [given, this.#names.get(given) ?? newName()]))
    this.#rebuild()
  }

  /** Begins the look-ups that are due. Each promise resolves when the seeds have its result. */
  lookUpDue(now: number, isAlone: boolean): Promise<void>[] {
    const due = [...this.#names].filter(([given, name]) => now >= this.#dueAt(given, name, isAlone))
    return due.map(([given, name]) => this.#lookUp(given, name))
  }

  nextLookUpAt(isAlone: boolean): number {
    return Math.min(...[...this.#names].map(([given, name]) => this.#dueAt(given, name, isAlone)))
  }

  #dueAt(given: string, { lookedUpAt }: Name, isAlone: boolean): number {
    const isSoon = isAlone || this.#seedsOf(given).some(({ failures }) => failures > 0)
    return lookedUpAt + (isSoon ? lookUpMs.soon : lookUpMs.usual)
  }

  async #lookUp(given: string, name: Name): Promise<void> {
    name.lookedUpAt = Number.POSITIVE_INFINITY
    try {
      name.addresses = await this.network.lookUp?.(given)
    } catch (error) {
      // The old addresses stay when the name server fails.
      this.telemetry.onFailure(`the DNS lookup of ${given}`, error)
      name.addresses ??= []
    }
    name.lookedUpAt = this.clock.now()
    this.#rebuild()
  }

  /** An address that stays a seed keeps its attempts. */
  #rebuild(): void {
    const configured = new Set(this.#configured.flatMap((given) => this.#addressesOf(given) ?? []))
    const before = new Map(this.#all.map((seed) => [seed.address, seed]))

    this.#all = [...new Set([...configured, ...this.#remembered])].map((address) => {
      const seed = before.get(address) ?? newSeed(address, this.clock.now())
      seed.kind = configured.has(address) ? 'configured' : 'remembered'
      return seed
    })
  }

  /** Undefined for a name whose first look-up has not ended. */
  #addressesOf(given: string): readonly string[] | undefined {
    const name = this.#names.get(given)
    return name === undefined ? [given] : name.addresses
  }

  /** The names whose first look-up has not ended. */
  #unresolved(): Name[] {
    return [...this.#names.values()].filter(({ addresses }) => addresses === undefined)
  }

  #hasConfigured(matches: (seed: Seed) => boolean): boolean {
    return this.#configured.some((given) => this.#seedsOf(given).some(matches))
  }

  #seedsOf(given: string): Seed[] {
    const addresses = this.#addressesOf(given) ?? []
    return this.#all.filter(({ address }) => addresses.includes(address))
  }

  /** Whether the address has had time for the slowest link. */
  #isUnanswered({ address, failures }: Seed): boolean {
    return failures >= attemptsPerLong.unknown && !this.dials.isInHandshake(address)
  }
}

function newSeed(address: string, addedAt: number): Seed {
  return {
    address,
    addedAt,
    kind: 'remembered',
    nextAt: 0,
    failures: 0,
    peer: undefined,
    opensUntil: 0,
  }
}
