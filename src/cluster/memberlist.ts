import type { EntityId } from '../model/entity-id.ts'
import { elsewhereFirst } from './address.ts'
import type { Clock } from './environment.ts'
import { FeedCopy, type Feed } from './feed.ts'
import { isComplete, isFound, newMember, startedLater, type Description, type Member, type MemberRecord } from './member.ts'
import type { Message, Suspicion } from './messages.ts'
import type { Network } from './network.ts'
import type { MemberStatus } from './views.ts'

const tickMs = 50
/**
 * A member is suspected after the time of so many heartbeats. A connected one is greeted before, when it is overdue. If it answers, only its
 * heartbeats got lost.
 */
const silentHeartbeats = { overdue: 2.2, connected: 3.9, other: 2.5 }
/** A tick that comes this late shows that this process stood still and could not receive heartbeats. */
const stallMs = 300
/** After a stall the others have three times as long to be heard again, and at most this time, because they may have closed their connections. */
const recoveryMaxMs = 3500
/** A new node gets this time for each member to connect with it. */
const connectMsPerMember = 1000
const addressesMax = 8
const forgottenMax = 100
/** Dead members stay in the list for a day, so that an administrator sees what is missing. Those that cannot return would only take memory. */
const removalMs = { usual: 86_400_000, temporary: 60_000 }
/** A node that discovery found and that never said anything leaves the list after this time. */
const unheardMs = 60_000
/** Two nodes of one entity are a conflict when the older one still runs so long after the newer one appeared. */
const conflictMs = 1000
/** Smaller differences of clocks change with each measurement. */
const clockJitterMs = 2000
/** All connect with each other, up to this number of members. */
export const meshMax = 32

/**
 * Each member exchanges greetings with the next two on a ring of its connections. So each has at least two neighbours that miss it soon, and the
 * cost does not grow with the cluster. All times are parts of the shortest heartbeat. A member is suspected 0.8 after the first greeting that it does
 * not answer, and dead 1.65 later. So a silent one is dropped within 3. One that stands still for 2 is not dropped, even if TCP must repeat both that
 * greeting and the answer.
 */
const greeted = { count: 2, every: 0.4, awaited: 0.5, answered: 0.8, refuted: 1.65 }

/**
 * The only list of nodes, and the only place that decides which of them are alive. It follows SWIM, with heartbeats in place of pings: a
 * silent member is suspected, all nodes hear of the suspicion, and a newer heartbeat refutes it.
 */
export class Memberlist {
  readonly #members = new Map<string, MemberRecord>()
  readonly #forgotten = new Set<string>()
  #nextGreetingAt = 0
  #nextTickAt = 0
  #recoversUntil = Number.NEGATIVE_INFINITY
  #cancelTick = (): void => {}

  constructor(
    /** The feed of this node. Its member is always alive. */
    readonly own: Feed,
    readonly network: Network,
    readonly clock: Clock,
    readonly minHeartbeatMs: number,
    /** Called after each change of a member's status, and for each new suspicion: other nodes must hear of it, so that the suspect can refute it. */
    readonly onStatus: (member: Member) => void,
  ) {
    Object.assign(this.#add(own), { status: 'alive', deadline: Number.POSITIVE_INFINITY })
  }

  /** Heartbeats become rarer in large clusters, so that their cost for each node stays the same. */
  get heartbeatMs(): number {
    return Math.round(this.minHeartbeatMs * Math.max(1, this.#knownCount / 10))
  }

  /** Live members, and those whose feeds other nodes passed on: they are alive there. */
  get #knownCount(): number {
    return this.all().filter(({ status, description }) => description !== undefined && status !== 'dead' && status !== 'left').length
  }

  start(): void {
    this.#nextTickAt = this.clock.now() + tickMs
    this.#cancelTick = this.clock.after(tickMs, () => {
      const hasStalled = this.#noticeStall()
      this.start()
      this.#tick(hasStalled)
    })
  }

  stop(): void {
    this.#cancelTick()
  }

  all(): Member[] {
    return [...this.#members.values()]
  }

  /** All members whose entries count, or would count if they were complete. */
  live(): Member[] {
    return this.all().filter(({ status }) => status === 'alive' || status === 'suspect')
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

  /** What this node suspects by its own experience. */
  suspects(): Suspicion[] {
    const suspects = this.all().filter(({ status, accusers }) => status === 'suspect' && accusers.has(this.own.peer))
    return suspects.map(({ peer, heartbeat }) => ({ peer, heartbeat }))
  }

  /**
   * The members whose entries count: of all live nodes of an entity the one that started last. The start is part of the signed feed, so
   * all nodes choose the same one. Members that have ended and were replaced leave the list.
   */
  elect(): Set<Feed> {
    const newest = new Map<EntityId, Member>()
    const elected = new Map<EntityId, Member>()
    const isNewest = (known: Map<EntityId, Member>, member: Member): boolean =>
      !known.has(member.feed.entity) || startedLater(member, known.get(member.feed.entity)!)
    const members = this.all().filter(({ description, isIgnored }) => description !== undefined && !isIgnored)
    for (const member of members)
      if (member.status !== undefined && (member.hasCounted || isComplete(member)) && isNewest(newest, member))
        newest.set(member.feed.entity, member)
    for (const member of members) {
      const { feed, status } = member
      // An active feed stays active during a partition. Any other one must be complete first, so that no old value comes back.
      const isLive = (status === 'alive' || status === 'suspect') && (feed.isActive || isComplete(member))
      // A node that was not heard after a later one of its entity had appeared has ended, also when the later one stops.
      const successor = newest.get(feed.entity)
      const isSucceeded = successor !== undefined && successor !== member && successor.appearedAt > this.#heardAt(member)
      if (isLive && !isSucceeded && isNewest(elected, member)) elected.set(feed.entity, member)
    }
    for (const [peer, member] of this.#members) {
      const successor = elected.get(member.feed.entity)
      if (successor === member) member.hasCounted = true
      const isOver = member.status === 'dead' || member.status === 'left' || member.isReturning
      if (isOver && successor !== undefined && successor !== member) this.#members.delete(peer)
    }
    return new Set([...elected.values()].map(({ feed }) => feed))
  }

  /** The entities of which several nodes run, each with these nodes. The first one counts. */
  conflicts(): Member[][] {
    const byEntity = new Map<EntityId, Member[]>()
    for (const member of this.all()) {
      const { entity } = member.feed
      if (member.status === 'alive' && entity !== '') byEntity.set(entity, [...(byEntity.get(entity) ?? []), member])
    }
    const rivals = [...byEntity.values()].map((members) => members.sort((a, b) => (startedLater(a, b) ? -1 : 1)))
    return rivals.filter(([newest, next]) => next !== undefined && this.#heardAt(next) > newest!.appearedAt + conflictMs)
  }

  /** A genuine message arrived, directly or through other nodes. */
  hear({ peer, heartbeat, nextMs, length, hash, entries, leaves }: Message): void {
    const member = this.#record(peer)
    if (heartbeat <= member.heartbeat || member.feed === this.own) return
    // A message that is older than the copy must not make it count: its machine can have been set back to a snapshot.
    if (!member.feed.isActive && heartbeat < member.passedOnHeartbeat) return
    const now = this.clock.now()
    if (member.status === undefined) member.appearedAt = now
    Object.assign(member, { heartbeat, length, hash, entries, heardAt: now, isReturning: leaves > 1, isRefused: false })
    if (leaves > 1) this.#become(member, 'suspect', leaves - 1)
    else if (leaves === 1) this.#end(member, 'left')
    else if (member.heartbeatsToClear > 1 && !member.isConnected) {
      member.heartbeatsToClear -= 1
      this.#suspect(member, this.#refutedMs)
    } else {
      member.heartbeatsToClear = 0
      member.overdueAt = now + silentHeartbeats.overdue * nextMs
      this.#become(member, 'alive', silentHeartbeats[member.isConnected ? 'connected' : 'other'] * nextMs)
    }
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

  /** Notes the suspicions of a published message, and whether it refutes those of its author. */
  hearGossip({ peer, heartbeat, connections, suspects }: Message): void {
    const author = this.#members.get(peer)
    if (author !== undefined && connections === 0) author.forwardedHeartbeat = Math.max(author.forwardedHeartbeat, heartbeat)
    for (const suspicion of suspects) this.#hearSuspicion(suspicion, peer)
  }

  /** Another node misses a member. All wait for the same time, in which the member can refute it. */
  #hearSuspicion({ peer, heartbeat }: Suspicion, accuser: string): void {
    const member = this.#members.get(peer)
    if (member === undefined || member.feed === this.own) return
    member.accusers.add(accuser)
    // The refutation can arrive first. A newer heartbeat alone is none: each question and answer has one that only one node hears.
    const isJustHeard = this.clock.now() - member.heardAt < greeted.awaited * this.minHeartbeatMs
    if (member.status === 'alive' && (isJustHeard ? member.heartbeat : member.forwardedHeartbeat) > heartbeat) return
    if (member.status === 'alive') this.#become(member, 'suspect', this.#refutedMs)
    this.#endRefused(member)
  }

  /** A connected member greeted this node and will do so again, or it answered. */
  greeted(peer: string, isAnswer: boolean): void {
    const member = this.#record(peer)
    Object.assign(member, { answerBy: Number.POSITIVE_INFINITY, isSilent: false })
    if (!isAnswer) member.greetAt = this.clock.now() + greeted.awaited * this.minHeartbeatMs
  }

  /** A member answered a question, and told the time of its clock. Nodes of 0.2 do not tell it. */
  answered(peer: string, roundTripMs: number, wallMs: number | undefined): void {
    const member = this.#record(peer)
    member.roundTripMs = Math.round(100 * roundTripMs) / 100
    const offsetMs = wallMs === undefined ? 0 : wallMs + roundTripMs / 2 - this.clock.wallMs()
    if (Math.abs(offsetMs - member.clockOffsetMs) > clockJitterMs) member.clockOffsetMs = offsetMs
  }

  /** The feed of a member does not count without a description. */
  describe(peer: string, description: Description | undefined): void {
    this.#record(peer).description = description
  }

  /** Notes how many entries this node has. */
  counted(entries: number): void {
    this.#record(this.own.peer).entries = entries
  }

  /** Drops the copy of a member's feed, or begins to keep one again. */
  ignore(peer: string, isIgnored: boolean): void {
    const member = this.#record(peer)
    member.isIgnored = isIgnored
    if (isIgnored) member.feed = new FeedCopy(peer)
  }

  /** Whether some live members do not get the messages of a node with so many connections. */
  isPartial(connections: number): boolean {
    return connections < this.#knownCount - 1
  }

  /**
   * Whether the neighbours of this node need a message from here. If all members connect with each other, a message of a node that has just
   * started is not forwarded by another such node: when many start at once, this would take all processor time.
   */
  needsForwarding({ peer, connections }: Message): boolean {
    const count = this.#knownCount
    const connectMs = count <= meshMax ? connectMsPerMember * count : 0
    const authorMs = this.clock.wallMs() - (this.find(peer)?.description?.incarnation ?? Number.POSITIVE_INFINITY)
    const ownMs = this.clock.now() - this.#record(this.own.peer).appearedAt
    return this.isPartial(connections) && Math.max(authorMs, ownMs) >= connectMs
  }

  found(peer: string, addresses: readonly string[]): void {
    const member = this.#record(peer)
    const now = this.clock.now()
    if (!isFound(member, now)) member.foundSince = now
    member.foundAt = now
    if (member.status === undefined) member.deadline = now + unheardMs
    const own = this.#record(this.own.peer).description?.addresses ?? []
    member.addresses = elsewhereFirst([...new Set([...addresses, ...member.addresses])], own).slice(0, addressesMax)
  }

  connected(peer: string): void {
    Object.assign(this.#record(peer), { isConnected: true, wasConnected: true })
  }

  /** `host` is the address from which the peer was connected. */
  disconnected(peer: string, host: string): void {
    this.#noticeStall()
    const now = this.clock.now()
    const member = this.#record(peer)
    Object.assign(member, {
      isConnected: false,
      roundTripMs: undefined,
      disconnectedAt: now,
      greetAt: Number.POSITIVE_INFINITY,
      answerBy: Number.POSITIVE_INFINITY,
    })
    if (member.status === 'alive') {
      // The heartbeat that is on its way can have been sent before the member died.
      member.heartbeatsToClear = 2
      this.#suspect(member, this.#refutedMs)
    }
    const address = member.description?.addresses.find((each) => each.startsWith(`${host}/`))
    if (address !== undefined)
      void this.network.isRefused(address).then((isRefused) => {
        member.isRefused = isRefused
        this.#endRefused(member)
      })
  }

  /** This process stood still, or has just done so. */
  get isRecovering(): boolean {
    return this.clock.now() < this.#recoversUntil
  }

  /** Drops an ended member from the list. Its server can come back as any other one. */
  forget(member: Member): void {
    this.#forgotten.add(member.peer)
    this.#become(member, 'left', 0)
  }

  /** The members that were dropped here and are not back. The other nodes read it in the description of this one. */
  forgotten(): string[] {
    for (const { peer } of this.live()) this.#forgotten.delete(peer)
    return [...this.#forgotten].slice(-forgottenMax)
  }

  #isForgotten({ peer }: Member): boolean {
    return this.live().some(({ description }) => description?.forgets?.includes(peer))
  }

  /** From a suspicion to death. After a stall of this process, other nodes have closed connections because of it. */
  get #refutedMs(): number {
    return Math.max(greeted.refuted * this.minHeartbeatMs, this.#recoversUntil - this.clock.now())
  }

  #heardAt(member: Member): number {
    return member.feed === this.own ? this.clock.now() : member.heardAt
  }

  #record(peer: string): MemberRecord {
    return this.#members.get(peer) ?? this.#add(new FeedCopy(peer))
  }

  #add(feed: Feed): MemberRecord {
    const member = newMember(feed, this.clock.now())
    member.deadline += unheardMs
    this.#members.set(feed.peer, member)
    return member
  }

  /** Notices that this process stood still: it could not hear the others, so the silence is its own. */
  #noticeStall(): boolean {
    const now = this.clock.now()
    const lateMs = now - this.#nextTickAt
    if (lateMs < stallMs) return false
    this.#recoversUntil = Math.max(this.#recoversUntil, now + Math.min(recoveryMaxMs, 3 * lateMs))
    return true
  }

  /** This node misses a member itself. The others must hear of it, so that the member can refute it. */
  #suspect(member: MemberRecord, forMs: number): void {
    member.accusers.add(this.own.peer)
    if (member.status === 'suspect') {
      member.deadline = this.clock.now() + forMs
      this.onStatus(member)
    } else this.#become(member, 'suspect', forMs)
  }

  #end(member: MemberRecord, status: 'dead' | 'left'): void {
    this.#become(member, status, member.description?.isTemporary === true ? removalMs.temporary : removalMs.usual)
  }

  #become(member: MemberRecord, status: MemberStatus, forMs: number): void {
    const before = member.status
    member.status = status
    member.deadline = this.clock.now() + forMs
    if (status !== 'suspect') member.accusers.clear()
    if (status === before) return
    member.statusAt = this.clock.now()
    this.onStatus(member)
  }

  /** A refused connection alone can come from a firewall. It proves the end of the process when no other node hears the member either. */
  #endRefused(member: MemberRecord): void {
    if (!member.isRefused || member.isConnected || member.isReturning || member.status !== 'suspect') return
    if (member.accusers.size > 1 || this.live().length === 2) this.#end(member, 'dead')
  }

  #tick(hasStalled: boolean): void {
    const now = this.clock.now()
    if (now >= this.#nextGreetingAt) {
      this.#nextGreetingAt = now + greeted.every * this.minHeartbeatMs
      for (const member of this.#nextOnRing()) this.#greet(member)
    }
    for (const member of this.#members.values()) {
      if (member.feed === this.own) continue
      if (hasStalled) member.deadline = Math.max(member.deadline, this.#recoversUntil)
      this.#expectGreeting(member, hasStalled)
      if (member.status === 'dead' && this.#isForgotten(member)) this.#become(member, 'left', 0)
      if (now < member.deadline) continue
      if (member.status === 'alive') {
        this.#suspect(member, this.#refutedMs)
        // The connection can work in one direction only. The next dial replaces it.
        if (member.isConnected) this.network.disconnect(member.peer)
      } else if (member.status === 'suspect') {
        this.#end(member, 'dead')
        if (member.isConnected) this.network.disconnect(member.peer)
      } else this.#members.delete(member.peer)
    }
  }

  /** The live connections that follow this node on a ring of all peer IDs. */
  #nextOnRing(): Member[] {
    const ring = this.connections().filter(({ status, isSilent }) => status === 'alive' && !isSilent)
    const [before, after] = [ring.filter(({ peer }) => peer < this.own.peer), ring.filter(({ peer }) => peer > this.own.peer)]
    const byPeer = (a: Member, b: Member): number => (a.peer < b.peer ? -1 : 1)
    return [...after.sort(byPeer), ...before.sort(byPeer)].slice(0, greeted.count)
  }

  #greet(member: MemberRecord): void {
    if (this.network.greet === undefined) return
    member.greetAt = Number.POSITIVE_INFINITY
    member.answerBy = Math.min(member.answerBy, this.clock.now() + greeted.answered * this.minHeartbeatMs)
    this.network.greet(member.peer)
  }

  #expectGreeting(member: MemberRecord, hasStalled: boolean): void {
    const now = this.clock.now()
    if (hasStalled) member.answerBy = Math.max(member.answerBy, this.#recoversUntil)
    const isOverdue = now >= member.overdueAt && member.isConnected && member.status === 'alive'
    if (isOverdue) member.overdueAt = Number.POSITIVE_INFINITY
    if (isOverdue || now >= member.greetAt) this.#greet(member)
    if (now < member.answerBy) return
    member.answerBy = Number.POSITIVE_INFINITY
    if (member.status === 'alive') {
      // The member refuted the last suspicion by way of others, so only the connection is dead. The next dial replaces it.
      if (member.isSilent) return this.network.disconnect(member.peer)
      member.isSilent = true
      this.#suspect(member, this.#refutedMs)
    }
    this.#greet(member)
  }
}
