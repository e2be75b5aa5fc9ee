/**
 * Pure functions that decide which members to ping, and which connected peers to ask when the
 * heartbeat of an unconnected member is overdue.
 */
import type { Health } from './health.ts'
import type { Link } from './link.ts'
import { pingRing, type Timeouts } from './timeouts.ts'

/**
 * Returns the members that this node pings regularly. The alive, connected members on the LAN are
 * arranged in a ring by peer ID, and each node pings the two that follow it.
 */
export function nextOnRing(self: string, others: readonly Health[]): Health[] {
  const nearMembers = others
    .filter(
      ({ path, status }) => path.kind === 'connected' && path.link.isNear && status === 'alive',
    )
    .sort((a, b) => (a.peer < b.peer ? -1 : 1))

  const successors = nearMembers.filter(({ peer }) => peer > self)
  const predecessors = nearMembers.filter(({ peer }) => peer < self)
  return [...successors, ...predecessors].slice(0, pingRing.neighbourCount)
}

/**
 * Returns when a silent connection should be closed and redialled. After an outage, TCP's
 * retransmission backoff can take longer than opening a new connection.
 */
export function closeDeadlineOf(link: Link, { reconnectAfterMs }: Timeouts): number {
  return (link.isNear ? link.oldestUnackedPingAt : link.lastDataAt) + reconnectAfterMs
}

/**
 * Returns the deadline for the next gossip message on a connection. After it, the gossip stream is
 * considered lost, even if syncs and pings still work.
 */
export function gossipDueAt(
  { heartbeatIntervalMs }: Health,
  link: Link,
  { suspectAfterMs }: Timeouts,
): number {
  return link.lastGossipAt + Math.max(suspectAfterMs, 3 * heartbeatIntervalMs)
}

/**
 * Each node regularly pings only two of its LAN peers. Returns whether another LAN peer should be
 * pinged in this round too, because it is suspect or has gone quiet.
 */
export function needsExtraPing(
  member: Health,
  link: Link,
  timeouts: Timeouts,
  now: number,
): boolean {
  const dueAt = Math.min(
    link.lastDataAt + timeouts.probeAfterMs,
    gossipDueAt(member, link, timeouts),
  )
  return link.isNear && (member.status === 'suspect' || now >= dueAt)
}

/** A plan for fetching newer heartbeats of a member that is not directly connected. */
export interface EvidencePoll {
  /**
   * The connected peers to ask now for a newer heartbeat. An undefined element stands for the next
   * peer in round-robin order.
   */
  readonly peers: readonly (string | undefined)[]
  readonly nextAt: number
}

interface PollTimes {
  readonly now: number
  /** When this node last asked its connected peers for any member's overdue heartbeat. */
  readonly lastPolledAt: number
  readonly deadAt: number
}

/**
 * Decides which connected peers to ask when the heartbeat of an unconnected member is overdue. The
 * peer that usually passes on its heartbeats (its relay) is asked first. If that does not help, the
 * other peers are asked in turn.
 */
export function planEvidencePoll(
  member: Health,
  timeouts: Timeouts,
  times: PollTimes,
): EvidencePoll {
  const { now, lastPolledAt, deadAt } = times
  const isSuspect = member.status === 'suspect'
  const lateAt = isSuspect ? 0 : member.lastEvidenceAt + timeouts.probeAfterMs
  const dueAt = Math.max(lastPolledAt + timeouts.pollIntervalMs, lateAt)
  const nextAt = now < dueAt ? dueAt : now + timeouts.pollIntervalMs

  // A silent member is not declared dead until the peer that passes on its heartbeats has been
  // asked for a newer one. To avoid delaying that decision, the first request after the member's
  // deadline ignores the rate limit.
  const isFirstAfterDeadline = now >= deadAt && lastPolledAt < deadAt
  if (now < dueAt && !isFirstAfterDeadline) return { peers: [], nextAt }

  const { path } = member
  if (path.kind !== 'relayed' || !path.relay.isConnected) return { peers: [undefined], nextAt }

  const mayRefute = isSuspect && now < deadAt
  return { peers: mayRefute ? [path.relay.peer, undefined] : [path.relay.peer], nextAt }
}
