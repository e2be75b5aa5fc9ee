/** Connects this node with the members, with the addresses that the user named, and with those of the last run. */
import { every, type Cancel, type Clock } from '../environment.ts'
import type { FailureDetector } from './failure-detector.ts'
import type { Member } from './member.ts'
import { meshMax, type Memberlist } from './memberlist.ts'
import type { Network } from '../network/network.ts'

/** Attempts to connect with an address that the user or the last run gave, or with a member. */
interface Attempts {
  nextAt: number
  /** Whether the last one failed. */
  hasFailed: boolean
}

interface Seed extends Attempts {
  readonly address: string
  /** Whether the user named it. */
  readonly isPeer: boolean
  /** The peer that answered there last. */
  peer: string | undefined
  pauseMs: number
}

interface MemberAttempts extends Attempts {
  /** The end of the connection that they replace, or when discovery found the member again. The pauses grow from then on. */
  readonly since: number
}

interface Dial {
  readonly addresses: readonly string[]
  /** Undefined at a seed, where any peer may answer. */
  readonly peer: string | undefined
}

const tickMs = 100
/** The shortest and the longest pause between two attempts to connect. */
const dialMs = { min: 1000, max: 30_000 }
/** How long the peer that dials second waits. While nodes start on a busy machine, a handshake takes seconds, and a second one only adds to the load. */
const secondDialMs = { usual: 400, busy: 5000 }
/** More simultaneous handshakes would only slow each other down until all of them reach their time limit. */
const dialsMax = 4
/** While a server starts on a busy machine, or a network returns, the first attempts can fail. */
const unreachableMs = 3000
/** Discovery finds a running node at least every 10 s, unless a packet gets lost. */
const foundMs = 25_000
/** In a larger cluster each node has about so many connections, and messages are forwarded. */
const connectionsInLargeCluster = 20

export class Dialler {
  #seeds: readonly Seed[] = []
  readonly #attempts = new WeakMap<Member, MemberAttempts>()
  /** When discovery found a member last, and since when it has done so regularly. */
  readonly #found = new WeakMap<Member, { readonly at: number; readonly since: number }>()
  /** Attempts that have not ended. */
  readonly #dials = new Set<Dial>()
  stop: Cancel = () => {}

  constructor(
    readonly memberlist: Memberlist,
    readonly detector: Pick<FailureDetector, 'isRecovering'>,
    readonly network: Pick<Network, 'dial'>,
    readonly clock: Clock,
  ) {}

  start(): void {
    this.stop = every(this.clock, tickMs, () => this.#tick())
  }

  /** Connects with these addresses whenever no member that answered there is connected: those of the user, and those of the last run. */
  setSeeds(peers: readonly string[], known: readonly string[] = []): void {
    const fresh = { peer: undefined, nextAt: 0, hasFailed: false, pauseMs: dialMs.min }
    const seedOf = (address: string): Seed =>
      this.#seeds.find((seed) => seed.address === address) ?? { ...fresh, address, isPeer: peers.includes(address) }
    this.#seeds = [...new Set([...peers, ...known])].map(seedOf)
  }

  /** Discovery or a dial found a peer. */
  found(peer: string, addresses: readonly string[]): void {
    const [member, now] = [this.memberlist.get(peer), this.clock.now()]
    this.#found.set(member, { at: now, since: this.#isFound(member, now) ? this.#found.get(member)!.since : now })
    this.memberlist.found(peer, addresses, now)
  }

  /** Whether discovery still finds the member, and has done so in its present status. */
  #isFound(member: Member, now: number): boolean {
    return (this.#found.get(member)?.at ?? Number.NEGATIVE_INFINITY) >= Math.max(member.health.statusAt, now - foundMs)
  }

  /** The addresses that the user named and at which no server answers. */
  get unansweredPeers(): string[] {
    return this.#seeds.filter(({ isPeer, hasFailed }) => isPeer && hasFailed).map(({ address }) => address)
  }

  /** The addresses of each server that discovery has been finding for some time and that does not accept a connection. */
  get unreachable(): (readonly string[])[] {
    const now = this.clock.now()
    const isUnreachable = (member: Member): boolean => {
      const { hasFailed, since } = this.#attemptsOf(member)
      return (member.status ?? 'dead') === 'dead' && this.#isFound(member, now) && hasFailed && since < now - unreachableMs
    }
    return this.memberlist.all().flatMap((member) => (isUnreachable(member) ? [member.addresses] : []))
  }

  #tick(): void {
    const now = this.clock.now()
    for (const member of this.memberlist.all()) {
      if (member.isConnected || member === this.memberlist.self) continue
      const attempts = this.#attemptsOf(member)
      if (now >= attempts.nextAt && this.#dials.size < dialsMax) void this.#dial(member, attempts, now)
    }
    for (const seed of this.#seeds) if (now >= seed.nextAt && this.#dials.size < dialsMax) void this.#dialSeed(seed, now)
  }

  #attemptsOf(member: Member): MemberAttempts {
    const { disconnectedAt, peer, wasConnected } = member
    const since = Math.max(disconnectedAt, this.#found.get(member)?.since ?? 0)
    let attempts = this.#attempts.get(member)
    if (attempts?.since !== since) {
      const nextAt = Math.max(since, disconnectedAt + (wasConnected ? dialMs.min / 2 : 0)) + this.#delayMs(peer, wasConnected)
      attempts = { since, nextAt, hasFailed: false }
      this.#attempts.set(member, attempts)
    }
    return attempts
  }

  /** So that both sides do not dial at the same time, the peer with the smaller ID dials first. */
  #delayMs(peer: string, wasConnected: boolean): number {
    if (this.memberlist.self.peer < peer) return 0
    return !wasConnected && this.detector.isRecovering ? secondDialMs.busy : secondDialMs.usual
  }

  async #dial(member: Member, attempts: MemberAttempts, now: number): Promise<void> {
    const { peer, status, description, addresses } = member
    attempts.nextAt = now + Math.min(dialMs.max, Math.max(dialMs.min, (now - attempts.since) / 10))
    if (status === 'left' || !this.#wants(peer)) return
    // Another network can have the same addresses. So those where the member was found come first.
    const dial = { addresses: [...new Set([...addresses, ...(description?.addresses ?? [])])], peer }
    if (dial.addresses.length > 0 && !this.#isUnderWay(dial)) attempts.hasFailed = (await this.#connect(dial)) === undefined
  }

  async #dialSeed(seed: Seed, now: number): Promise<void> {
    seed.nextAt = now + seed.pauseMs
    const known = seed.peer === undefined ? undefined : this.memberlist.find(seed.peer)
    if (known?.isConnected === true || known === this.memberlist.self) return
    const isKnownAddress = this.memberlist.connections().some((each) => each.description?.addresses.includes(seed.address))
    const dial = { addresses: [seed.address], peer: undefined }
    if (isKnownAddress || this.#isUnderWay(dial)) return
    seed.peer = await this.#connect(dial)
    seed.hasFailed = seed.peer === undefined
    seed.pauseMs = seed.hasFailed ? Math.min(dialMs.max, 1.2 * seed.pauseMs) : dialMs.min
    if (seed.peer !== undefined) this.found(seed.peer, [seed.address])
  }

  /** Two simultaneous dials of one peer would make two connections. Different peers can have a common address, such as Docker's bridge. */
  #isUnderWay({ addresses, peer }: Dial): boolean {
    return [...this.#dials].some((other) =>
      peer !== undefined && other.peer !== undefined ? peer === other.peer : other.addresses.some((each) => addresses.includes(each)),
    )
  }

  async #connect(dial: Dial): Promise<string | undefined> {
    this.#dials.add(dial)
    const connected = await this.network.dial(dial.addresses, dial.peer)
    this.#dials.delete(dial)
    return connected
  }

  /** In a large cluster each node connects with a random part of the others. Both sides of a pair compute the same answer. */
  #wants(peer: string): boolean {
    const count = this.memberlist.live().length
    return count <= meshMax || pairNumber(this.memberlist.self.peer, peer) < connectionsInLargeCluster / count
  }
}

/** A number from 0 to 1 that depends on both names and not on their order. */
function pairNumber(a: string, b: string): number {
  let hash = 2166136261
  for (const character of a < b ? a + b : b + a) hash = Math.imul(hash ^ character.charCodeAt(0), 16777619)
  return ((hash ^ (hash >>> 15)) >>> 0) / 2 ** 32
}
