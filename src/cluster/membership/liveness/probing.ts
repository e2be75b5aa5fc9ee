/** Whom this node pings, and whom it asks for evidence. All functions are pure. */
import type { Health } from './health.ts'
import type { Link } from './link.ts'
import { ring, type Timeouts } from './timeouts.ts'

/** The near neighbours that follow this node on a ring of all peer IDs. */
export function nextOnRing(self: string, others: readonly Health[]): Health[] {
  const near = others
    .filter(
      ({ path, status }) => path.kind === 'connected' && path.link.isNear && status === 'alive',
    )
    .sort((a, b) => (a.peer < b.peer ? -1 : 1))

  const after = near.filter(({ peer }) => peer > self)
  const before = near.filter(({ peer }) => peer < self)
  return [...after, ...before].slice(0, ring.neighbours)
}

/**
 * When a silent connection is replaced. After an outage, TCP pauses longer than a new one takes.
 */
export function closeAtOf(link: Link, { closeMs }: Timeouts): number {
  return (link.isNear ? link.pingedAt : link.dataAt) + closeMs
}

/** A connection that has brought no gossip by this time never will, even if syncs and pings work. */
export function gossipDueAt({ intervalMs }: Health, link: Link, { quietMs }: Timeouts): number {
  return link.gossipAt + Math.max(quietMs, 3 * intervalMs)
}

/** Whether a neighbour gets the pings of the ring although it is not next on it. */
export function isMissed(member: Health, link: Link, timeouts: Timeouts, now: number): boolean {
  const dueAt = Math.min(link.dataAt + timeouts.askMs, gossipDueAt(member, link, timeouts))
  return link.isNear && (member.status === 'suspect' || now >= dueAt)
}

/** How this node seeks newer evidence of a member without a connection. */
export interface Poll {
  /** The neighbours to sync with now. Undefined stands for the next neighbour in turn. */
  readonly peers: readonly (string | undefined)[]
  readonly nextAt: number
}

interface PollTimes {
  readonly now: number
  /** When this node last polled for any member. */
  readonly polledAt: number
  readonly deadAt: number
}

/** The relay is asked, and when that does not help, each neighbour in turn. */
export function pollFor(member: Health, timeouts: Timeouts, times: PollTimes): Poll {
  const { now, polledAt, deadAt } = times
  const isSuspect = member.status === 'suspect'
  const lateAt = isSuspect ? 0 : member.evidenceAt + timeouts.askMs
  const dueAt = Math.max(polledAt + timeouts.repeatMs, lateAt)
  const nextAt = now < dueAt ? dueAt : now + timeouts.repeatMs

  // The verdict waits for an answer from after the deadline, so that poll does not wait its turn.
  const isFirstAfterDeadline = now >= deadAt && polledAt < deadAt
  if (now < dueAt && !isFirstAfterDeadline) return { peers: [], nextAt }

  const { path } = member
  if (path.kind !== 'relayed' || !path.relay.isConnected) return { peers: [undefined], nextAt }

  const mayRefute = isSuspect && now < deadAt
  return { peers: mayRefute ? [path.relay.peer, undefined] : [path.relay.peer], nextAt }
}
