/** Whom this node pings, and whom it asks for evidence. All functions are pure. */
import type { Health } from './health.ts'
import type { Link } from './link.ts'
import { pingRing, type Timeouts } from './timeouts.ts'

/** The near neighbours that follow this node on a ring of all peer IDs. */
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
 * When a silent connection is replaced. After an outage, TCP pauses longer than a new one takes.
 */
export function closeDeadlineOf(link: Link, { reconnectAfterMs }: Timeouts): number {
  return (link.isNear ? link.oldestUnackedPingAt : link.lastDataAt) + reconnectAfterMs
}

/** A connection that has brought no gossip by this time never will, even if syncs and pings work. */
export function gossipDueAt(
  { heartbeatIntervalMs }: Health,
  link: Link,
  { suspectAfterMs }: Timeouts,
): number {
  return link.lastGossipAt + Math.max(suspectAfterMs, 3 * heartbeatIntervalMs)
}

/** Whether a neighbour gets the pings of the ring although it is not next on it. */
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

/** How this node seeks newer evidence of a member without a connection. */
export interface EvidencePoll {
  /** The neighbours to sync with now. Undefined stands for the next neighbour in turn. */
  readonly peers: readonly (string | undefined)[]
  readonly nextAt: number
}

interface PollTimes {
  readonly now: number
  /** When this node last polled for any member. */
  readonly lastPolledAt: number
  readonly deadAt: number
}

/** The relay is asked, and when that does not help, each neighbour in turn. */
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

  // The verdict waits for an answer from after the deadline, so that poll does not wait its turn.
  const isFirstAfterDeadline = now >= deadAt && lastPolledAt < deadAt
  if (now < dueAt && !isFirstAfterDeadline) return { peers: [], nextAt }

  const { path } = member
  if (path.kind !== 'relayed' || !path.relay.isConnected) return { peers: [undefined], nextAt }

  const mayRefute = isSuspect && now < deadAt
  return { peers: mayRefute ? [path.relay.peer, undefined] : [path.relay.peer], nextAt }
}
