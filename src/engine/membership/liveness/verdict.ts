/**
 * Decides whether a member is alive, suspect or dead. The decision is a pure function of the time
 * and of the members' `Health`. The rule numbers in the comments below are the rows of the failure
 * detection table in this folder's `README.md`.
 */
import { handshakeRoundTrips } from '../../network/limits.ts'
import { isLive, type Health, type DeferralReason, type Verdict } from './health.ts'
import { timeoutsOf, type Distance } from './timeouts.ts'

/** What a verdict depends on, besides the member's own `Health`. */
export interface VerdictContext {
  readonly heartbeatMs: number
  /** Returns the health of every member except this node. */
  others(): readonly Health[]
  distanceOf(member: Health): Distance
}

export interface Deadlines {
  readonly suspectAt: number
  readonly deadAt: number
}

export function verdictOf(member: Health, context: VerdictContext, now: number): Verdict {
  const deadlines = deadlinesOf(member, context)
  const { suspectAt, deadAt } = deadlines

  // A member in a planned restart is suspect until it is due back, and dead afterwards (rule 1).
  if (member.restartDeadline !== undefined) {
    if (now < deadAt) return { status: 'suspect', reason: 'restarts', until: deadAt }
    return { status: 'dead', reason: 'did-not-return' }
  }
  // A member that is known to have crashed is dead at once, without waiting for a timeout (rule 2).
  if (hasCrashed(member, context)) {
    return { status: 'dead', reason: 'crashed' }
  }
  // The member is alive if it has shown a recent sign of life and no node suspects it (rule 3).
  if (now < suspectAt && !member.isAccused) {
    return { status: 'alive', reason: 'heard', until: suspectAt }
  }
  // The member is suspect, but still has time to show that it is alive (rule 4).
  if (now < deadAt) {
    return { status: 'suspect', reason: 'may-refute', until: deadAt }
  }
  // The member has been silent for too long. If it has a relay, the fault may lie with the relay or
  // with a WAN link, so the member can stay suspect for longer (rules 5 to 7).
  const deferral = findDeferral(member, context, deadlines)
  if (deferral !== undefined && now < deferral.until) {
    return { status: 'suspect', ...deferral }
  }
  // The member has timed out and nothing else explains its silence, so it is dead (rule 8).
  return { status: 'dead', reason: 'silent' }
}

/** Returns when a member becomes suspect and when it becomes dead, unless new evidence arrives. */
export function deadlinesOf(member: Health, context: VerdictContext): Deadlines {
  const { lastEvidenceAt, challenge, restartDeadline } = member
  const timeouts = timeoutsOf(member, context.distanceOf(member), context.heartbeatMs)
  if (restartDeadline !== undefined) {
    return {
      suspectAt: Number.NEGATIVE_INFINITY,
      deadAt: Math.min(restartDeadline + timeouts.restartGraceMs, member.restartGraceEndsBy),
    }
  }

  const silenceDeadline = lastEvidenceAt + timeouts.suspectAfterMs
  const suspectAt = Math.min(silenceDeadline, challenge?.suspectAt ?? silenceDeadline)
  const earliestDeadAt = Math.max(
    lastEvidenceAt + timeouts.minDeadAfterMs,
    challenge?.reconnectGraceEndsAt ?? 0,
  )
  return { suspectAt, deadAt: Math.max(suspectAt + timeouts.refuteTimeoutMs, earliestDeadAt) }
}

/**
 * Applies rule 2. A refused connection alone proves no crash, because a firewall or a planned
 * restart can cause one too.
 */
function hasCrashed({ challenge, isConnected }: Health, context: VerdictContext): boolean {
  if (challenge?.isRefused !== true || isConnected) return false

  const hasSecondAccuser = challenge.accusers.size > 1
  return hasSecondAccuser || !context.others().some((other) => other.isConnected && isLive(other))
}

/**
 * Returns a reason to delay declaring a silent member dead, if there is one. This applies only to a
 * member that has a relay, because the relay or a link behind the relay may be causing the silence.
 */
function findDeferral(
  member: Health,
  context: VerdictContext,
  { suspectAt, deadAt }: Deadlines,
): { readonly reason: DeferralReason; readonly until: number } | undefined {
  if (member.path.kind !== 'relayed' || !isLive(member.path.relay)) return undefined
  const { relay } = member.path
  const distance = context.distanceOf(member)

  // The relay is restarting, which can explain the silence. Keep the member suspect until the relay
  // is due back, unless it is a near member that was already silent before the restart. A far
  // member is kept even then, because its earlier silence may just be a link outage (rule 5).
  if (relay.restartDeadline !== undefined) {
    if (distance.kind === 'near' && wasSilentBeforeRelayRestart(member, relay, suspectAt)) {
      return undefined
    }
    return { reason: 'relay-restarts', until: deadlinesOf(relay, context).deadAt }
  }

  // The relay may have a newer heartbeat of the member, so wait a limited time for the relay to
  // respond to a recent sync (rule 6). For a near member, a sync is recent if it started after the
  // member became suspect. For a far member, it must have started in the last `syncMs` of the
  // timeout, or later.
  const syncMs = handshakeRoundTrips * (relay.timing?.roundTripMs ?? 0)
  const hasResponded =
    relay.lastSyncStartedAt >= (distance.kind === 'far' ? deadAt - syncMs : suspectAt)
  // A suspect relay may be reconnecting.
  const canRespond = relay.isDirect || relay.status === 'suspect'
  if (!hasResponded && canRespond && !hasSiteResponded(member, context, suspectAt)) {
    const { deadAfterMs } = timeoutsOf(relay, context.distanceOf(relay), context.heartbeatMs)
    return { reason: 'relay-has-not-answered', until: deadAt + deadAfterMs }
  }

  // Keep the member suspect a little longer if it seems to be cut off by the failure of a WAN link
  // between two other nodes (rule 7).
  if (isBehindOutage(member, context)) {
    const { outageGraceMs } = timeoutsOf(member, distance, context.heartbeatMs)
    return { reason: 'outage-beyond-relay', until: deadAt + outageGraceMs }
  }
  return undefined
}

/**
 * Returns whether a near neighbour has responded in place of a near member's far relay.
 *
 * A long stall closes this node's LAN connections, while heartbeats still queue up on a WAN
 * connection. They make a far neighbour the relay, although it may be unreachable by now. Waiting for
 * it would keep a dead member for a whole WAN timeout.
 */
function hasSiteResponded(member: Health, context: VerdictContext, suspectAt: number): boolean {
  const { path } = member
  if (path.kind !== 'relayed' || path.mayBeStale !== true) return false

  const isNear = ({ timing }: Health): boolean => timing?.isNear === true
  if (!isNear(member) || isNear(path.relay)) return false
  return context.others().some((other) => isNear(other) && other.lastSyncStartedAt >= suspectAt)
}

/**
 * Returns whether a member was already silent before its relay announced a restart. If so, the
 * restart does not explain the silence.
 */
function wasSilentBeforeRelayRestart(
  { isAccused, challenge }: Health,
  relay: Health,
  suspectAt: number,
): boolean {
  const wasAccused = isAccused && challenge !== undefined && challenge.openedAt < relay.lastSeenAt
  const relayHadNoNewerHeartbeat = relay.lastSyncStartedAt >= suspectAt
  return wasAccused || relayHadNoNewerHeartbeat
}

/**
 * Returns whether a WAN outage between two other nodes may explain the silence of a member that is
 * not a neighbour.
 *
 * For example, with a chain A - B - C - D, this node is A and the link between B and C fails. No
 * node reports D as suspect, because the connection between C and D still works. So this function
 * looks for a far member such as C, which is suspected or has just come back.
 */
function isBehindOutage(member: Health, context: VerdictContext): boolean {
  if (member.isAccused) return false

  return context.others().some((farEnd) => {
    const isInOutage = farEnd.status === 'suspect' && farEnd.isAccused
    const hasReturned = farEnd.status === 'alive' && farEnd.statusChangedAt > member.statusChangedAt
    return (isInOutage || hasReturned) && context.distanceOf(farEnd).kind === 'far'
  })
}
