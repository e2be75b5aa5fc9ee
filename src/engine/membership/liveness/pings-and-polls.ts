/**
 * Pure functions with which the failure detector checks on members. They decide which members to
 * ping, when a connection counts as broken, and which neighbours to poll when the heartbeat of an
 * unconnected member is overdue.
 */
import type { Health } from './health.ts'
import type { ConnectionTiming } from './connection-timing.ts'
import { pingRing, type Timeouts } from './timeouts.ts'

/**
 * Returns this node's successors on the `pingRing`, which consists of the alive, near neighbours.
 */
export function pingTargetsOnRing(self: string, others: readonly Health[]): Health[] {
  const nearMembers = others
    .filter(
      ({ path, status }) => path.kind === 'connected' && path.timing.isNear && status === 'alive',
    )
    .sort((a, b) => (a.peer < b.peer ? -1 : 1))

  const successors = nearMembers.filter(({ peer }) => peer > self)
  const predecessors = nearMembers.filter(({ peer }) => peer < self)
  return [...successors, ...predecessors].slice(0, pingRing.neighbourCount)
}

/**
 * Returns the time at which a silent connection should be closed and redialled. After an outage,
 * opening a new connection can be faster than waiting for TCP's next retransmission.
 */
export function closeDeadlineOf(timing: ConnectionTiming, { reconnectAfterMs }: Timeouts): number {
  return (timing.isNear ? timing.oldestUnackedPingAt : timing.lastDataAt) + reconnectAfterMs
}

/**
 * Returns the time by which the next gossip message must arrive on a connection. If none arrives,
 * the gossip stream is considered broken, even if syncs and pings still work.
 */
export function gossipDueAt(
  { heartbeatIntervalMs }: Health,
  timing: ConnectionTiming,
  { suspectAfterMs }: Timeouts,
): number {
  return timing.lastGossipAt + Math.max(suspectAfterMs, 3 * heartbeatIntervalMs)
}

/**
 * Returns whether a near member needs a ping in this round because it is suspect or has gone quiet.
 * Such pings come on top of those on the ring.
 */
export function needsExtraPing(
  member: Health,
  timing: ConnectionTiming,
  timeouts: Timeouts,
  now: number,
): boolean {
  const dueAt = Math.min(
    timing.lastDataAt + timeouts.overdueAfterMs,
    gossipDueAt(member, timing, timeouts),
  )
  return timing.isNear && (member.status === 'suspect' || now >= dueAt)
}

/** A plan for fetching newer heartbeats of a member that is not a neighbour. */
export interface EvidencePoll {
  /**
   * The neighbours to poll now. An undefined element stands for the next neighbour in round-robin
   * order.
   */
  readonly peers: readonly (string | undefined)[]
  readonly nextAt: number
}

interface PollTimes {
  readonly now: number
  /** When this node last polled its neighbours for any member's overdue heartbeat. */
  readonly lastPolledAt: number
  readonly deadAt: number
}

/**
 * Decides which neighbours to poll for an unconnected member's overdue heartbeat. The relay is
 * polled first. Once the member is suspect, the other neighbours are polled too, one at a time.
 */
export function planEvidencePoll(
  member: Health,
  timeouts: Timeouts,
  times: PollTimes,
): EvidencePoll {
  const { now, lastPolledAt, deadAt } = times
  const isSuspect = member.status === 'suspect'
  const lateAt = isSuspect ? 0 : member.lastEvidenceAt + timeouts.overdueAfterMs
  const dueAt = Math.max(lastPolledAt + timeouts.pollIntervalMs, lateAt)
  const nextAt = now < dueAt ? dueAt : now + timeouts.pollIntervalMs

  // Requests for overdue heartbeats are rate-limited, but the first request after the member's
  // failure timeout is exempt. The failure detector may be waiting for the response before it
  // declares the member dead, so a late request would delay that decision.
  const isFirstAfterDeadline = now >= deadAt && lastPolledAt < deadAt
  if (now < dueAt && !isFirstAfterDeadline) return { peers: [], nextAt }

  const { path } = member
  if (path.kind !== 'relayed' || !path.relay.isConnected) return { peers: [undefined], nextAt }

  const mayRefute = isSuspect && now < deadAt
  return { peers: mayRefute ? [path.relay.peer, undefined] : [path.relay.peer], nextAt }
}
