/**
 * The failure detector gets what was heard of each member, and says whom to probe, suspect and declare dead. It follows SWIM, with heartbeats beside
 * the probes: a silent member is suspected, all nodes hear of the suspicion, and a newer heartbeat refutes it. A far member gets the time that its
 * line needs.
 */
import { Timer, type Clock } from '../environment.ts'
import type { Head } from '../feed/messages.ts'
import { limits } from '../network/limits.ts'
import { Link } from './link.ts'

/** `self` is this node. The entries of alive and suspect members count. */
export type MemberStatus = 'self' | 'alive' | 'suspect' | 'dead' | 'left'

/** All times of the detector. Those without a unit are multiples of `heartbeatMs`. */
const times = {
  /** Between two ticks at least. One comes so long before a verdict, and shows whether this process has been running. */
  tickMs: 50,
  /** A member pings its neighbours on the ring so often. */
  ping: 0.4,
  /** A ping that has not come after this time is overdue, and this node probes its sender. */
  pingAwaited: 0.5,
  /** From the first ping without an ack to the suspicion. */
  ack: 0.8,
  /** From there to death. So a silent member is dropped within 3. One that stands still for 2 is not, even if TCP must repeat both ping and ack. */
  refutation: 1.65,
  /** Multiples of the member's own interval. A connected one is probed before it is suspected: if it acks, only its heartbeats got lost. */
  silence: { probed: 2.2, connected: 3.9, other: 2.5 },
  /** A far member is suspected and its connection is replaced after half of this time, because TCP pauses for long after an outage. */
  farMs: limits.silenceMs,
  /** A near member is dropped within this time, and no far one sooner. */
  dropped: 3,
  /** A far member that restarts gets so many times `farMs` more than it has asked for: it must find out anew how slow its line is. */
  returning: 2,
  /** When a line is back, the members behind it are heard within this time, and some round trips. */
  relayed: 2,
  /** A tick that comes this late shows that this process stood still and could not receive heartbeats. */
  stallMs: 300,
  /** After a stall the others have three times as long to be heard again, and at most this time, because they may have closed their connections. */
  recoveryMaxMs: 3500,
  /** An ended member stays listed for a day, so that an administrator sees what is missing. One that cannot return would only take memory. */
  listedMs: { ended: 86_400_000, temporary: 60_000, unheard: 60_000 },
}
/** Each member pings the next two on a ring of its connections. So two neighbours miss it soon, and the cost does not grow with the cluster. */
const ringNeighbours = 2
const never = Number.POSITIVE_INFINITY

/** What the detector knows of one member. Only the detector changes it. */
export class Health {
  /** Undefined until its first message arrives. */
  status: MemberStatus | undefined
  /** When the status changes, unless a newer heartbeat arrives. */
  deadline: number
  /** When its status changed, and when its first and its last message arrived. */
  statusAt: number
  appearedAt: number
  heardAt: number
  heartbeat = 0
  /** The newest heartbeat that all nodes forwarded. It has reached its accusers too. */
  forwardedHeartbeat = 0
  /** How many newer heartbeats refute the suspicion. The first one can have been sent before the member died. */
  heartbeatsToClear = 0
  /** The peers that miss it themselves. */
  readonly accusers: Set<string> = new Set()
  isConnected = false
  /** Undefined if it was never connected. */
  link: Link | undefined
  /** Until then its silence is that of the member that relays its messages. */
  heldUntil = 0
  /** It stopped and said that it would be back: it stays suspect until the deadline or until it is back. */
  isReturning = false
  /** Its host refuses connections: the process has ended, or a firewall is between. */
  isRefused = false
  /** When its next ping, its next heartbeat and its ack are overdue. */
  pingDueAt: number = never
  heartbeatDueAt: number = never
  ackDueAt: number = never
  hasMissedAck = false

  constructor(
    readonly peer: string,
    now: number,
  ) {
    this.statusAt = this.appearedAt = this.heardAt = now
    this.deadline = now + times.listedMs.unheard
  }
}

/** The memberlist, which carries out what the detector decides. */
export interface Delegate {
  /** The status changed, or this node renewed its suspicion. Other nodes must hear of a suspicion, so that the suspect can refute it. */
  onStatus(peer: string): void
  /** The member has ended long ago, or was never heard. */
  onExpired(peer: string): void
  /** Whether it will be another entity after a restart. */
  isTemporary(peer: string): boolean
  /** Whether an administrator has dropped this dead member. */
  isForgotten(peer: string): boolean
  /** For how long it can be silent if it is heard through others. 0 if it is near. */
  relayedMs(peer: string): number
  /** Undefined if the network cannot ping. */
  readonly probe: ((peer: string) => void) | undefined
  /** The connection is dead, at least in one direction. The next dial replaces it. */
  disconnect(peer: string): void
}

export class FailureDetector {
  readonly #members = new Map<string, Health>()
  #nextPingAt = 0
  #tickedAt = 0
  #recoversUntil = Number.NEGATIVE_INFINITY
  readonly #timer: Timer

  constructor(
    /** The peer ID of this node, which is always alive. */
    readonly self: string,
    readonly clock: Clock,
    readonly heartbeatMs: number,
    readonly delegate: Delegate,
  ) {
    this.#timer = new Timer(clock, (lateMs) => this.#tick(this.#isStall(lateMs)))
  }

  start(): void {
    this.#timer.start()
    this.#tickedAt = this.clock.now()
    this.#wakeBy(0)
  }

  stop(): void {
    this.#timer.stop()
  }

  add(peer: string): Readonly<Health> {
    const member = new Health(peer, this.clock.now())
    if (peer === this.self) member.status = 'alive'
    this.#members.set(peer, member)
    this.#wakeBy(0)
    return member
  }

  remove(peer: string): void {
    this.#members.delete(peer)
  }

  /** This process stood still, or has just done so. */
  get isRecovering(): boolean {
    return this.clock.now() < this.#recoversUntil
  }

  /** This process has stood still at some time. */
  get hasStalled(): boolean {
    return Number.isFinite(this.#recoversUntil)
  }

  /** For how long a far member can be silent. 0 for a near one. */
  farMs({ peer, link, isConnected, heardAt }: Readonly<Health>): number {
    if (link?.isFar === false || peer === this.self) return 0
    const isRelayed = link === undefined || (!isConnected && heardAt > link.dataAt + this.heartbeatMs)
    const ms = Math.max(link === undefined ? 0 : times.farMs(link.roundTripMs), isRelayed ? this.delegate.relayedMs(peer) : 0)
    return ms === 0 ? 0 : this.silenceMs(ms)
  }

  /** For how long a member with this result of `farMs` can be silent. */
  silenceMs(farMs: number): number {
    return Math.max(farMs, times.dropped * this.heartbeatMs)
  }

  /** What this node suspects by its own experience. */
  suspicions(): Head['suspects'] {
    const suspects = [...this.#members.values()].filter(({ status, accusers }) => status === 'suspect' && accusers.has(this.self))
    return suspects.map(({ peer, heartbeat }) => ({ peer, heartbeat }))
  }

  /** A newer heartbeat arrived, directly or through other nodes. `leaves` is 0, or 1 more than the milliseconds until the member is back. */
  heard({ peer, heartbeat, nextMs, leaves }: Head): void {
    const [member, now] = [this.#members.get(peer)!, this.clock.now()]
    if (member.status === undefined) member.appearedAt = now
    Object.assign(member, { heartbeat, heardAt: now, isReturning: leaves > 1, isRefused: false })
    if (leaves > 1) this.#awaitReturn(member, leaves - 1)
    else if (leaves === 1) this.#end(member, 'left')
    else if (member.heartbeatsToClear > 1 && !member.isConnected) {
      member.heartbeatsToClear -= 1
      this.#suspect(member)
    } else {
      member.heartbeatsToClear = 0
      member.heartbeatDueAt = now + times.silence.probed * nextMs
      this.#become(member, 'alive', times.silence[member.isConnected ? 'connected' : 'other'] * nextMs)
    }
  }

  /** A node knows how long it takes to start, but not how long it takes to connect with this one. */
  #awaitReturn(member: Health, returnMs: number): void {
    this.#become(member, 'suspect', returnMs + times.returning * this.farMs(member))
    if (member.isConnected) this.#holdRelayed(this.clock.now() + returnMs + this.delegate.relayedMs(member.peer))
  }

  #holdRelayed(until: number): void {
    for (const member of this.#members.values()) if (!member.isConnected) member.heldUntil = Math.max(member.heldUntil, until)
  }

  /** A published message arrived with the suspicions of its author. One without `connections` is forwarded by all nodes. */
  heardGossip({ peer, heartbeat, connections, suspects }: Head): void {
    const author = this.#members.get(peer)
    if (author !== undefined && connections === 0) author.forwardedHeartbeat = Math.max(author.forwardedHeartbeat, heartbeat)
    for (const suspect of suspects) this.#heardSuspicion(suspect.peer, suspect.heartbeat, peer)
  }

  /** Another node has missed a member since that heartbeat. All wait for the same time, in which the member can refute it. */
  #heardSuspicion(peer: string, heartbeat: number, accuser: string): void {
    const member = this.#members.get(peer)
    if (member === undefined || peer === this.self) return
    member.accusers.add(accuser)
    // The accuser can be the one with the bad line. This node knows better of a near member, and of a far one that it pings.
    const farMs = this.farMs(member)
    if (farMs > 0 ? member.isConnected : this.farMs(this.#members.get(accuser) ?? member) > 0) return this.#endRefused(member)
    // The refutation can arrive first. A newer heartbeat alone is none: each sync has one that only one node hears.
    const isJustHeard = this.clock.now() - member.heardAt < times.pingAwaited * this.heartbeatMs
    if (member.status === 'alive' && (isJustHeard ? member.heartbeat : member.forwardedHeartbeat) > heartbeat) return
    if (member.status === 'alive') this.#become(member, 'suspect', Math.max(this.#refutationMs, farMs / 2))
    this.#endRefused(member)
  }

  /** A connected member pinged this node and will do so again, or it acked. */
  heardProbe(peer: string, isAck: boolean, roundTripMs?: number): void {
    const member = Object.assign(this.#members.get(peer)!, { ackDueAt: never, hasMissedAck: false })
    if (!isAck) member.pingDueAt = this.clock.now() + times.pingAwaited * this.heartbeatMs
    else if (roundTripMs !== undefined && member.link?.isNear === false) {
      member.link.acked(roundTripMs, this.clock.now())
      this.#wakeBy(member.link.pingDueAt)
    }
  }

  /** Bytes of a connected member arrived. They can be part of a long message, behind which its heartbeats wait. */
  heardData(peer: string): void {
    const link = this.#members.get(peer)?.link
    if (link?.isNear === false) link.received(this.clock.now())
  }

  discovered(peer: string, now: number): void {
    const member = this.#members.get(peer)!
    if (member.status === undefined) member.deadline = now + times.listedMs.unheard
  }

  connected(peer: string, handshakeMs: number | undefined): void {
    const [member, now] = [this.#members.get(peer)!, this.clock.now()]
    const link = (member.link ??= new Link(this.delegate.probe === undefined ? undefined : handshakeMs))
    member.isConnected = true
    link.opened(now)
    if (link.isFar && member.status === 'suspect') this.#holdRelayed(now + times.relayed * (this.heartbeatMs + link.roundTripMs))
    if (link.takePing(now)) this.delegate.probe?.(peer)
    this.#wakeBy(0)
  }

  disconnected(peer: string): void {
    const member = Object.assign(this.#members.get(peer)!, { isConnected: false, pingDueAt: never, ackDueAt: never })
    if (member.status !== 'alive') return
    member.heartbeatsToClear = 2
    this.#suspect(member)
  }

  /** Whether the host of a member refuses connections. */
  refused(peer: string, isRefused: boolean): void {
    const member = this.#members.get(peer)
    if (member !== undefined) this.#endRefused(Object.assign(member, { isRefused }))
  }

  /** Another node has heard the goodbye of a member. */
  heardLeft(peer: string): void {
    const member = this.#members.get(peer)
    if (member?.status === 'dead') this.#end(member, 'left')
  }

  /** An ended member expires with the next tick. */
  forget(peer: string): void {
    this.#become(this.#members.get(peer)!, 'left', 0)
  }

  /** Notices that this process stood still: it could not hear the others, so the silence is its own. */
  noticeStall(): void {
    this.#isStall(this.#timer.lateMs)
  }

  #isStall(lateMs: number): boolean {
    if (lateMs < times.stallMs) return false
    const now = this.clock.now()
    this.#recoversUntil = Math.max(this.#recoversUntil, now + Math.min(times.recoveryMaxMs, 3 * (now - this.#tickedAt)))
    return true
  }

  #wakeBy(at: number): void {
    if (at < never) this.#timer.wakeBy(Math.max(at, this.clock.now() + times.tickMs))
  }

  #tick(hasStalled: boolean): void {
    const now = (this.#tickedAt = this.clock.now())
    if (now >= this.#nextPingAt) {
      this.#nextPingAt = now + times.ping * this.heartbeatMs
      for (const member of this.#nextOnRing()) this.#probe(member)
    }
    for (const [peer, member] of this.#members) {
      if (peer === this.self) continue
      if (hasStalled) member.deadline = Math.max(member.deadline, this.#recoversUntil)
      if (hasStalled) member.ackDueAt = Math.max(member.ackDueAt, this.#recoversUntil)
      if (member.isConnected && now >= this.#linePingAt(member.link!) && member.link!.takePing(now)) this.delegate.probe?.(peer)
      if (member.link?.isFar !== true) this.#expectProbes(member, now)
      if (member.status === 'dead' && this.delegate.isForgotten(peer)) this.forget(peer)
      if (now < this.#deadlineOf(member, now)) continue
      const { status } = member
      if (status === 'alive') this.#suspect(member)
      else if (status === 'suspect') this.#end(member, 'dead')
      if (status !== 'alive' && status !== 'suspect') this.delegate.onExpired(peer)
      else if (member.isConnected) this.delegate.disconnect(peer)
    }
    let dueAt = never
    for (const member of this.#members.values()) if (member.peer !== this.self) dueAt = Math.min(dueAt, this.#dueAt(member, now))
    this.#wakeBy(dueAt)
  }

  /** When a member needs the next tick. For a live one there is a tick with each round of pings, which finds all times that are longer than a round. */
  #dueAt(member: Health, now: number): number {
    const deadlineAt = this.#deadlineOf(member, now) - times.tickMs
    if (!member.isConnected) return isLive(member) ? Math.min(deadlineAt, this.#nextPingAt) : deadlineAt
    const dueAt = Math.min(deadlineAt, this.#nextPingAt, this.#linePingAt(member.link!))
    if (member.link!.isFar) return dueAt
    return Math.min(dueAt, member.pingDueAt, member.ackDueAt - times.tickMs, member.status === 'alive' ? member.heartbeatDueAt : never)
  }

  /** While this process stands still again and again, slow acks tell nothing of the line, and their pings only add to its load. */
  #linePingAt({ pingDueAt, roundTripMs }: Link): number {
    return roundTripMs < times.stallMs ? pingDueAt : Math.max(pingDueAt, this.#recoversUntil)
  }

  /** When the status of a member changes. That of a far one follows its line, which can become slower meanwhile. */
  #deadlineOf(member: Health, now: number): number {
    const { link, deadline, heardAt, status } = member
    const isPinged = link?.isFar === true && member.isConnected && status === 'alive'
    const farMs = isLive(member) && (isPinged || now >= deadline) ? this.farMs(member) : 0
    if (farMs === 0 || member.isReturning) return deadline
    if (status === 'suspect') return Math.max(Math.max(heardAt, link?.dataAt ?? 0) + farMs, member.heldUntil)
    const overdueAt = Math.max(deadline, heardAt + farMs / 2)
    // Heartbeats wait in the same queue as acks. If only acks arrive, gossip has lost its stream.
    return !isPinged || link.ackAt >= overdueAt ? overdueAt : Math.max(Math.max(heardAt, link.dataAt) + farMs / 2, this.#recoversUntil)
  }

  /** The near connections that follow this node on a ring of all peer IDs. */
  #nextOnRing(): Health[] {
    const ring = [...this.#members.values()].filter(
      (each) => each.isConnected && !each.link!.isFar && each.status === 'alive' && !each.hasMissedAck,
    )
    ring.sort((a, b) => Number(a.peer < this.self) - Number(b.peer < this.self) || (a.peer < b.peer ? -1 : 1))
    return ring.slice(0, ringNeighbours)
  }

  #probe(member: Health): void {
    if (this.delegate.probe === undefined) return
    member.pingDueAt = never
    member.ackDueAt = Math.min(member.ackDueAt, this.clock.now() + times.ack * this.heartbeatMs)
    this.delegate.probe(member.peer)
  }

  #expectProbes(member: Health, now: number): void {
    const isOverdue = now >= member.heartbeatDueAt && member.isConnected && member.status === 'alive'
    if (isOverdue) member.heartbeatDueAt = never
    if (isOverdue || now >= member.pingDueAt) this.#probe(member)
    if (now < member.ackDueAt) return
    member.ackDueAt = never
    if (member.status === 'alive') {
      // The member refuted the last suspicion by way of others, so only the connection is dead.
      if (member.hasMissedAck) return this.delegate.disconnect(member.peer)
      member.hasMissedAck = true
      this.#suspect(member)
    }
    this.#probe(member)
  }

  /** From a suspicion to death. After a stall of this process, other nodes have closed connections because of it. */
  get #refutationMs(): number {
    return Math.max(times.refutation * this.heartbeatMs, this.#recoversUntil - this.clock.now())
  }

  /** This node misses a member itself. */
  #suspect(member: Health): void {
    const forMs = Math.max(this.#refutationMs, this.farMs(member) / 2)
    member.accusers.add(this.self)
    if (member.status !== 'suspect') return this.#become(member, 'suspect', forMs)
    member.deadline = this.clock.now() + forMs
    this.delegate.onStatus(member.peer)
  }

  /** A refused connection alone can come from a firewall. It proves the end of the process when no other node hears the member either. */
  #endRefused(member: Health): void {
    if (!member.isRefused || member.isConnected || member.isReturning || member.status !== 'suspect') return
    if (member.accusers.size > 1 || ![...this.#members.values()].some((other) => other.isConnected && isLive(other)))
      this.#end(member, 'dead')
  }

  #end(member: Health, status: 'dead' | 'left'): void {
    this.#become(member, status, times.listedMs[this.delegate.isTemporary(member.peer) ? 'temporary' : 'ended'])
  }

  #become(member: Health, status: MemberStatus, forMs: number): void {
    const before = member.status
    member.status = status
    member.deadline = this.clock.now() + forMs
    if (status !== 'suspect') member.accusers.clear()
    this.#wakeBy(status === before ? member.deadline - times.tickMs : 0)
    if (status === before) return
    member.statusAt = this.clock.now()
    this.delegate.onStatus(member.peer)
  }
}

type WithStatus = { readonly status: MemberStatus | undefined }
export const isLive = ({ status }: WithStatus): boolean => status === 'alive' || status === 'suspect'
export const hasEnded = ({ status }: WithStatus): boolean => status === 'dead' || status === 'left'
