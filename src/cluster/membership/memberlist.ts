/** The only list of nodes. It passes what is heard of them to the failure detector, and carries out its verdicts. */
import type { Clock } from '../environment.ts'
import { FeedCopy, type Feed } from '../feed/feed.ts'
import type { Message } from '../feed/messages.ts'
import { elsewhereFirst } from '../network/address.ts'
import type { Network } from '../network/network.ts'
import { elect } from './election.ts'
import { FailureDetector, hasEnded, isLive } from './failure-detector.ts'
import { isComplete, MemberRecord, type Description, type Member } from './member.ts'
import { relayedSilenceMs } from './sites.ts'

const addressesMax = 8
const forgottenMax = 100
/** Smaller differences of clocks change with each measurement. */
const clockJitterMs = 2000
/** All connect with each other, up to this number of members. */
export const meshMax = 32

export class Memberlist {
  readonly #members = new Map<string, MemberRecord>()
  /** The same members, until one comes or goes. */
  #all: readonly Member[] | undefined
  readonly #forgotten = new Set<string>()
  readonly detector: FailureDetector
  /** This node. It is always alive. */
  readonly self: Member

  constructor(
    own: Feed,
    readonly network: Pick<Network, 'greet' | 'disconnect' | 'isRefused'>,
    readonly clock: Clock,
    readonly minHeartbeatMs: number,
    /** Called after each change of a member's status, and for each new suspicion. */
    onStatus: (member: Member) => void,
  ) {
    this.detector = new FailureDetector(own.peer, clock, minHeartbeatMs, {
      onStatus: (peer) => onStatus(this.get(peer)),
      onExpired: (peer) => this.#remove(peer),
      isTemporary: (peer) => this.get(peer).description?.isTemporary === true,
      isForgotten: (peer) => this.live().some(({ description }) => description?.forgets?.includes(peer)),
      relayedMs: (peer) => relayedSilenceMs(this.get(peer), this.self, this.live()),
      probe: network.greet?.bind(network),
      disconnect: (peer) => network.disconnect(peer),
    })
    this.self = this.#add(own)
  }

  /** Heartbeats become rarer in large clusters, so that their cost for each node stays the same. */
  get heartbeatMs(): number {
    return Math.round(this.minHeartbeatMs * Math.max(1, this.knownCount / 10))
  }

  /** Live members, and those whose feeds other nodes passed on: they are alive there. */
  get knownCount(): number {
    return this.all().filter((member) => member.description !== undefined && !hasEnded(member)).length
  }

  all(): readonly Member[] {
    return (this.#all ??= [...this.#members.values()])
  }

  /** All members whose entries count, or would count if they were complete. */
  live(): Member[] {
    return this.all().filter(isLive)
  }

  find(peer: string): Member | undefined {
    return this.#members.get(peer)
  }

  /** Adds the member if it is new. */
  get(peer: string): Member {
    return this.#record(peer)
  }

  connections(): Member[] {
    return this.all().filter(({ isConnected }) => isConnected)
  }

  /** The feeds that count. Members that have ended and were replaced leave the list. */
  elect(): Set<Feed> {
    const elected = elect(this.all(), this.wasHeard)
    for (const [peer, member] of this.#members) {
      const successor = elected.get(member.feed.entity)
      if (successor === member) member.hasCounted = true
      else if (successor !== undefined && (hasEnded(member) || member.health.isReturning)) this.#remove(peer)
    }
    return new Set([...elected.values()].map(({ feed }) => feed))
  }

  /** A genuine message arrived, directly or through other nodes. */
  hear(message: Message): void {
    const { peer, heartbeat, length, hash, entries } = message
    const member = this.#record(peer)
    if (heartbeat <= member.health.heartbeat || member === this.self) return
    // A message that is older than the copy must not make it count: its machine can have been set back to a snapshot.
    if (!member.feed.isActive && heartbeat < member.passedOnHeartbeat) return
    Object.assign(member, { length, hash, entries })
    this.detector.heard(message)
  }

  /** Another node passed on its copy of a feed. This is no sign of life: the member can have died meanwhile. Returns whether the copy is needed. */
  hearPassedOn({ peer, heartbeat, entries }: Message): boolean {
    const member = this.#record(peer)
    member.passedOnHeartbeat = Math.max(member.passedOnHeartbeat, heartbeat)
    // A neighbour tells its news itself. What others have beyond that can be from before its return to a snapshot.
    if (member.isConnected && member.status === 'alive' && member.feed.isActive && isComplete(member)) return false
    member.entries = entries
    return true
  }

  hearProbe(peer: string, isAck: boolean, roundTripMs?: number): void {
    this.detector.heardProbe(this.get(peer).peer, isAck, roundTripMs)
  }

  /** A member answered a sync request, and told the time of its clock. Nodes of 0.2 do not tell it. */
  answered(peer: string, roundTripMs: number, wallMs: number | undefined): void {
    const member = this.#record(peer)
    member.roundTripMs = Math.round(100 * roundTripMs) / 100
    const offsetMs = wallMs === undefined ? 0 : wallMs + roundTripMs / 2 - this.clock.wallMs()
    // A queue can have delayed the request or the response alone.
    if (Math.abs(offsetMs - member.clockOffsetMs) > clockJitterMs + roundTripMs / 2) member.clockOffsetMs = offsetMs
  }

  /** Its response has arrived whole. */
  synced(peer: string): void {
    const member = this.#members.get(peer)
    if (member !== undefined) member.connectionsWithoutSync = 0
  }

  /** The feed of a member does not count without a description. */
  describe(peer: string, description: Description | undefined): void {
    const member = this.#record(peer)
    if (member.description?.isStandby === true) member.stoodByAt = this.clock.now()
    member.description = description
  }

  /** Notes how many entries this node has. */
  counted(entries: number): void {
    this.#record(this.self.peer).entries = entries
  }

  /** Drops the copy of a member's feed, or begins to keep one again. */
  ignore(peer: string, isIgnored: boolean): void {
    const member = this.#record(peer)
    member.isIgnored = isIgnored
    if (isIgnored) member.feed = new FeedCopy(peer)
  }

  /** Discovery or a dial found a member. */
  found(peer: string, addresses: readonly string[], now: number): void {
    const member = this.#record(peer)
    this.detector.discovered(peer, now)
    const own = this.self.description?.addresses ?? []
    member.addresses = elsewhereFirst([...new Set([...addresses, ...member.addresses])], own).slice(0, addressesMax)
  }

  connected(peer: string, handshakeMs: number | undefined): void {
    const member = Object.assign(this.#record(peer), { wasConnected: true })
    member.connectionsWithoutSync += 1
    this.detector.connected(peer, handshakeMs)
  }

  /** `host` is the address from which the peer was connected. */
  disconnected(peer: string, host: string): void {
    this.detector.noticeStall()
    const now = this.clock.now()
    const member = Object.assign(this.#record(peer), { roundTripMs: undefined, disconnectedAt: now, host })
    this.detector.disconnected(peer)
    const address = [...(member.description?.addresses ?? []), ...member.addresses].find((each) => each.startsWith(`${host}/`))
    if (address !== undefined) void this.network.isRefused(address).then((isRefused) => this.detector.refused(peer, isRefused))
  }

  /** Drops an ended member from the list. Its server can come back as any other one. */
  forget({ peer }: Member): void {
    this.#forgotten.add(peer)
    this.detector.forget(peer)
  }

  /** The members that were dropped here and are not back. The other nodes read it in the description of this one. */
  forgotten(): string[] {
    for (const { peer } of this.live()) this.#forgotten.delete(peer)
    return [...this.#forgotten].slice(-forgottenMax)
  }

  /** Whether a member was heard at this time or later. */
  readonly wasHeard = (member: Member, since: number): boolean => (member === this.self ? this.clock.now() : member.health.heardAt) >= since

  #record(peer: string): MemberRecord {
    return this.#members.get(peer) ?? this.#add(new FeedCopy(peer))
  }

  #add(feed: Feed): MemberRecord {
    const member = new MemberRecord(feed, this.detector.add(feed.peer))
    this.#members.set(feed.peer, member)
    this.#all = undefined
    return member
  }

  #remove(peer: string): void {
    this.#members.delete(peer)
    this.#all = undefined
    this.detector.remove(peer)
  }
}
