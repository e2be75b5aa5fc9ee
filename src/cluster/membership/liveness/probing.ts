/**
 * Pure functions that decide which members to ping, and which neighbours to poll for overdue
 * heartbeats.
 */
import type { Health } from './health.ts'
import type { Link } from './link.ts'
import { pingRing, type Timeouts } from './timeouts.ts'

/**
 * Returns the members that this node pings regularly: its successors on a ring of the alive,
 * connected, near members, ordered by peer ID.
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
 * Returns whether a near neighbour should be pinged in this round although it is not a successor on
 * the ping ring, because it is suspect or has gone quiet.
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
   * The neighbours to sync with now. An undefined element means the next neighbour in the rotation.
   */
  readonly peers: readonly (string | undefined)[]
  readonly nextAt: number
}

interface PollTimes {
  readonly now: number
  /** When this node last polled neighbours on behalf of any member. */
  readonly lastPolledAt: number
  readonly deadAt: number
}

/**
 * Decides which neighbours to sync with when the heartbeat of an unconnected member is overdue. The
 * member's relay is polled first. If that does not help, the other neighbours are polled in
 * rotation.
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

  // The member cannot be declared dead until its relay responds to a recent sync, so the first poll
  // after the deadline skips the rate limit.
  const isFirstAfterDeadline = now >= deadAt && lastPolledAt < deadAt
  if (now < dueAt && !isFirstAfterDeadline) return { peers: [], nextAt }

  const { path } = member
  if (path.kind !== 'relayed' || !path.relay.isConnected) return { peers: [undefined], nextAt }

  const mayRefute = isSuspect && now < deadAt
  return { peers: mayRefute ? [path.relay.peer, undefined] : [path.relay.peer], nextAt }
}
