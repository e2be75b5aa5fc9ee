/** Connects this node with the members, with the addresses and names that the user gave, and with the addresses of the last run. */
import { Timer, type Clock } from '../environment.ts'
import { isName } from '../network/address.ts'
import { limits } from '../network/limits.ts'
import type { Network } from '../network/network.ts'
import type { FailureDetector } from './failure-detector.ts'
import type { Member } from './member.ts'
import { meshMax, type Memberlist } from './memberlist.ts'

/** Attempts to connect with a seed or with a member. */
interface Attempts {
  nextAt: number
  /** How many in a row have failed. */
  failures: number
}

/** An address at which any peer may answer. */
interface Seed extends Attempts {
  readonly address: string
  /** Whether the user gave it, or a name that has it. */
  isPeer: boolean
  /** The peer that answered there last. */
  peer: string | undefined
  /** Until then its first messages can be on their way. */
  opensUntil: number
}

interface MemberAttempts extends Attempts {
  /** The end of the connection that they replace, or when discovery found the member again. The pauses grow from then on. */
  readonly since: number
}

/** A name that the user gave. */
interface Name {
  /** Undefined until the first look-up has ended. */
  addresses: readonly string[] | undefined
  /** When the last look-up ended. Infinite during one. */
  at: number
}

interface Dial {
  readonly addresses: readonly string[]
  /** Undefined at a seed. */
  readonly peer: string | undefined
  readonly isPeer: boolean
  readonly responseMs: number
}

/** From an event to the dials that follow from it. Meanwhile the other side can connect, and more addresses can arrive. */
const tickMs = 100
/** The shortest and the longest pause between two attempts to connect. */
const pauseMs = { min: 1000, max: 30_000 }
/** How long the peer that dials second waits. While nodes start on a busy machine, a handshake takes seconds, and a second one only adds to the load. */
const secondDialMs = { usual: 400, busy: 5000 }
/** More simultaneous handshakes would only slow each other down. The user's addresses have as many again: behind NAT only they lead anywhere. */
const dialsMax = 4
/** Of so many attempts, the last one is long enough for the slowest line. */
const attemptsPerLong = { unknownLine: 2, knownLine: 4 }
/** While a server starts on a busy machine, or a network returns, the first attempts can fail. */
const unreachableMs = 3000
/** Discovery finds a node that stands alone at least every 10 s, unless a packet gets lost. */
const foundMs = 25_000
/** A name is looked up again after this time: soon while this node is alone or an address fails, because servers can have come or moved. */
const lookUpMs = { soon: 3000, usual: 30_000 }
/** In a larger cluster each node has about so many connections, and messages are forwarded. */
const connectionsInLargeCluster = 20

export class Dialler {
  #given: { readonly peers: readonly string[]; readonly known: readonly string[] } = { peers: [], known: [] }
  #names = new Map<string, Name>()
  #seeds: readonly Seed[] = []
  readonly #attempts = new WeakMap<Member, MemberAttempts>()
  /** When discovery found a member last, and since when it has done so regularly. */
  readonly #found = new WeakMap<Member, { readonly at: number; readonly since: number }>()
  /** Attempts that have not ended, and when they began. */
  readonly #dials = new Map<Dial, number>()
  readonly #timer: Timer

  constructor(
    readonly memberlist: Memberlist,
    readonly detector: Pick<FailureDetector, 'isRecovering'>,
    readonly network: Pick<Network, 'dial' | 'isArriving' | 'lookUp'>,
    readonly clock: Clock,
  ) {
    this.#timer = new Timer(clock, () => this.#tick())
  }

  start(): void {
    this.#timer.start()
    this.wake()
  }

  stop(): void {
    this.#timer.stop()
  }

  /** Call it when a member has lost its connection, or has told of itself. */
  wake(): void {
    this.#timer.wakeBy(this.clock.now() + tickMs)
  }

  /** Connects with these addresses whenever no member that answered there is connected: those of the user, and those of the last run. */
  setSeeds(peers: readonly string[], known: readonly string[] = []): void {
    this.#given = { peers, known }
    const names = this.network.lookUp === undefined ? [] : peers.filter(isName)
    this.#names = new Map(names.map((name) => [name, this.#names.get(name) ?? { addresses: undefined, at: Number.NEGATIVE_INFINITY }]))
    const named = peers.flatMap((peer) => this.#addressesOf(peer) ?? [])
    const seeds = new Map(this.#seeds.map((seed) => [seed.address, seed]))
    this.#seeds = [...new Set([...named, ...known])].map((address) =>
      Object.assign(seeds.get(address) ?? { address, peer: undefined, opensUntil: 0, nextAt: 0, failures: 0 }, {
        isPeer: named.includes(address),
      }),
    )
    this.wake()
  }

  /** Discovery found a peer. */
  found(peer: string, addresses: readonly string[]): void {
    const [member, now] = [this.memberlist.get(peer), this.clock.now()]
    this.#found.set(member, { at: now, since: this.#isFound(member, now) ? this.#found.get(member)!.since : now })
    this.memberlist.found(peer, addresses, now)
    if (!member.isConnected) this.wake()
  }

  /** What the user gave and where no server answers: a name without addresses, or an address that has had time for the slowest line. */
  get unansweredPeers(): string[] {
    return [...new Set(this.#given.peers)].flatMap((peer) =>
      this.#addressesOf(peer)?.length === 0 ? peer : this.#seedsOf(peer).flatMap((seed) => (this.#isUnanswered(seed) ? seed.address : [])),
    )
  }

  /** Whether a server that the user named can still turn out to be there, behind a slow line or a slow name server. */
  get isConnecting(): boolean {
    const isOpening = (seed: Seed): boolean => (seed.peer === undefined ? !this.#isUnanswered(seed) : this.clock.now() < seed.opensUntil)
    return this.#given.peers.some((peer) => this.#addressesOf(peer) === undefined || this.#seedsOf(peer).some(isOpening))
  }

  /** The addresses of each server that discovery has been finding for some time and that does not accept a connection. */
  get unreachable(): (readonly string[])[] {
    const now = this.clock.now()
    const isUnreachable = (member: Member): boolean => {
      const { failures, since } = this.#attemptsOf(member)
      return (member.status ?? 'dead') === 'dead' && this.#isFound(member, now) && failures > 0 && since < now - unreachableMs
    }
    return this.memberlist.all().flatMap((member) => (isUnreachable(member) ? [member.addresses] : []))
  }

  /** Whether discovery still finds the member, and has done so in its present status. */
  #isFound(member: Member, now: number): boolean {
    return (this.#found.get(member)?.at ?? Number.NEGATIVE_INFINITY) >= Math.max(member.health.statusAt, now - foundMs)
  }

  #addressesOf(peer: string): readonly string[] | undefined {
    return this.#names.has(peer) ? this.#names.get(peer)!.addresses : [peer]
  }

  #seedsOf(peer: string): Seed[] {
    return this.#seeds.filter(({ address }) => this.#addressesOf(peer)?.includes(address))
  }

  #memberAt({ peer }: Seed): Member | undefined {
    return peer === undefined ? undefined : this.memberlist.find(peer)
  }

  /** A dial that lasts longer than its address may take to respond is in its handshake. */
  #isUnanswered({ address, failures }: Seed): boolean {
    const hasResponded = ([{ addresses, peer, responseMs }, at]: [Dial, number]): boolean =>
      peer === undefined && addresses.includes(address) && this.clock.now() > at + responseMs + pauseMs.min
    return failures >= attemptsPerLong.unknownLine && ![...this.#dials].some(hasResponded)
  }

  #tick(): void {
    const now = this.clock.now()
    const unconnected = this.memberlist.all().filter((member) => !member.isConnected && member !== this.memberlist.self)
    for (const [peer, name] of this.#names) if (now >= this.#lookUpAt(peer, name)) void this.#lookUp(peer, name)
    for (const member of unconnected) {
      const attempts = this.#attemptsOf(member)
      if (now >= attempts.nextAt && this.#hasRoom(false, member.wasConnected)) void this.#dial(member, attempts, now)
    }
    for (const seed of this.#seeds)
      if (now >= seed.nextAt && this.#hasRoom(seed.isPeer, this.#memberAt(seed)?.wasConnected === true)) void this.#dialSeed(seed, now)

    const attemptsAt = [...unconnected.map((member) => this.#attemptsOf(member)), ...this.#seeds].map(({ nextAt }) => nextAt)
    const lookUpsAt = [...this.#names].map(([peer, name]) => this.#lookUpAt(peer, name))
    // What is due and has not begun waits for the end of another dial.
    this.#timer.wakeBy(Math.max(now + tickMs, Math.min(...attemptsAt.filter((at) => at > now), ...lookUpsAt)))
  }

  #lookUpAt(peer: string, { at }: Name): number {
    const isSoon = this.memberlist.connections().length === 0 || this.#seedsOf(peer).some(({ failures }) => failures > 0)
    return at + lookUpMs[isSoon ? 'soon' : 'usual']
  }

  /** The old addresses stay when the name server fails. */
  async #lookUp(peer: string, name: Name): Promise<void> {
    name.at = Number.POSITIVE_INFINITY
    name.addresses = await this.network.lookUp!(peer).catch(() => name.addresses ?? [])
    name.at = this.clock.now()
    this.setSeeds(this.#given.peers, this.#given.known)
  }

  #attemptsOf(member: Member): MemberAttempts {
    const { disconnectedAt, peer, wasConnected } = member
    const since = Math.max(disconnectedAt, this.#found.get(member)?.since ?? 0)
    let attempts = this.#attempts.get(member)
    if (attempts?.since !== since) {
      const nextAt = Math.max(since, disconnectedAt + (wasConnected ? pauseMs.min / 2 : 0)) + this.#delayMs(peer, wasConnected)
      attempts = { since, nextAt, failures: 0 }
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
    const { peer, status, description } = member
    attempts.nextAt = now + Math.min(pauseMs.max, Math.max(pauseMs.min, (now - attempts.since) / 10))
    if (status === 'left' || !this.#wants(peer)) return
    // A seed also finds the successor of its member, which has another peer ID. A dial of the old one would hold it back.
    const seeds = this.#seeds.filter((seed) => seed.isPeer && seed.peer === peer && !this.#isFound(member, now))
    // Another network can have the same addresses. So those where the member was found come first.
    const all = new Set([...member.addresses, ...(description?.addresses ?? [])])
    for (const { address } of seeds) all.delete(address)
    const dial = { addresses: [...all], peer, isPeer: false, responseMs: this.#responseMs(member, attempts, now) }
    if (all.size === 0 || this.#isUnderWay(dial) || this.#yields(dial, attempts, now)) return
    attempts.failures = (await this.#connect(dial, now)) === undefined ? attempts.failures + 1 : 0
  }

  async #dialSeed(seed: Seed, now: number): Promise<void> {
    const { address, isPeer } = seed
    const member = this.#memberAt(seed)
    const dial = { addresses: [address], peer: undefined, isPeer, responseMs: this.#responseMs(member, seed, now) }
    if (this.#isUnderWay(dial)) return
    seed.nextAt = now + Math.min(pauseMs.max, pauseMs.min * 1.2 ** seed.failures)
    const isThere = member?.isConnected === true || member === this.memberlist.self
    const connected = isThere ? member : this.memberlist.connections().find(({ description }) => description?.addresses.includes(address))
    if (connected === undefined && this.#yields(dial, seed, now)) return
    const peer = connected?.peer ?? (await this.#connect(dial, now))
    seed.failures = peer === undefined ? seed.failures + 1 : 0
    // A dial covers the first third of the round trips until the first sync.
    if (peer !== undefined && peer !== seed.peer) seed.opensUntil = now + 3 * (this.clock.now() - now)
    seed.peer = peer ?? seed.peer
    if (peer !== undefined && connected === undefined) this.memberlist.found(peer, [address], this.clock.now())
  }

  /** How long the next attempt waits for an address to respond. On the local network a long one would only delay the next. */
  #responseMs(member: Member | undefined, { failures }: Attempts, now: number): number {
    const link = member?.health.link
    if (link?.isNear === true || (member !== undefined && this.#isFound(member, now))) return limits.responseMs(0)
    const isLong = (failures + 1) % attemptsPerLong[link === undefined ? 'unknownLine' : 'knownLine'] === 0
    return limits.responseMs(Math.min(limits.slowestMs, isLong ? Infinity : (link?.roundTripMs ?? 0)))
  }

  /** A process that stands still has more handshakes than it can work on. It still hurries to the members that it has lost. */
  #hasRoom(isPeer: boolean, wasConnected: boolean): boolean {
    if (!wasConnected && this.detector.isRecovering) return this.#dials.size === 0
    return [...this.#dials.keys()].filter((dial) => dial.isPeer === isPeer).length < dialsMax
  }

  /** Two simultaneous dials of one peer would make two connections. Different peers can have a common address, such as Docker's bridge. */
  #isUnderWay({ addresses, peer }: Dial): boolean {
    return [...this.#dials.keys()].some((other) =>
      peer !== undefined && other.peer !== undefined ? peer === other.peer : other.addresses.some((each) => addresses.includes(each)),
    )
  }

  /** Whether the other side has dialled first. A second handshake would add to the load that makes the first one slow. */
  #yields({ addresses }: Dial, attempts: Attempts, now: number): boolean {
    if (!addresses.some((address) => this.network.isArriving?.(address))) return false
    attempts.nextAt = now + secondDialMs.usual
    return true
  }

  async #connect(dial: Dial, now: number): Promise<string | undefined> {
    this.#dials.set(dial, now)
    const connected = await this.network.dial(dial.addresses, dial.peer, dial.responseMs)
    this.#dials.delete(dial)
    this.wake()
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
