/**
 * Decides whether a member is alive, suspect or dead, as a pure function of its `Health` and the
 * time. The row numbers in the comments refer to the failure detection table in `src/README.md`.
 */
import { handshakeRoundTrips } from '../../network/limits.ts'
import { isLive, type Health, type DeferralReason, type Verdict } from './health.ts'
import { timeoutsOf, type Distance } from './timeouts.ts'

/** The information that a verdict needs besides the member's own `Health`. */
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

  // Row 1: a member that announced a restart is suspect until its deadline, and dead afterwards.
  if (member.restartDeadline !== undefined) {
    if (now < deadAt) return { status: 'suspect', reason: 'restarts', until: deadAt }
    return { status: 'dead', reason: 'did-not-return' }
  }
  // Row 2: a confirmed crash needs no timeout.
  if (hasCrashed(member, context)) {
    return { status: 'dead', reason: 'crashed' }
  }
  // Row 3: the member has recent evidence of life, and no node accuses it.
  if (now < suspectAt && !member.isAccused) {
    return { status: 'alive', reason: 'heard', until: suspectAt }
  }
  // Row 4: the member is suspect, but still has time to refute the suspicion.
  if (now < deadAt) {
    return { status: 'suspect', reason: 'may-refute', until: deadAt }
  }
  // Rows 5 to 7: a relayed member stays suspect while its relay or a WAN link may explain the
  // silence.
  const deferral = findDeferral(member, context, deadlines)
  if (deferral !== undefined && now < deferral.until) {
    return { status: 'suspect', ...deferral }
  }
  // Row 8: nothing explains the member's silence.
  return { status: 'dead', reason: 'silent' }
}

/** Returns when a member becomes suspect and when it becomes dead, unless new evidence arrives. */
export function deadlinesOf(member: Health, context: VerdictContext): Deadlines {
  const { lastEvidenceAt, probe, restartDeadline } = member
  const timeouts = timeoutsOf(member, context.distanceOf(member), context.heartbeatMs)
  if (restartDeadline !== undefined) {
    return {
      suspectAt: Number.NEGATIVE_INFINITY,
      deadAt: restartDeadline + timeouts.restartGraceMs,
    }
  }

  const silenceDeadline = lastEvidenceAt + timeouts.suspectAfterMs
  const suspectAt = Math.min(silenceDeadline, probe?.suspectAt ?? silenceDeadline)
  const earliestDeadAt = Math.max(lastEvidenceAt + timeouts.minDeadAfterMs, probe?.recoveredAt ?? 0)
  return { suspectAt, deadAt: Math.max(suspectAt + timeouts.refuteTimeoutMs, earliestDeadAt) }
}

/**
 * Returns whether a member has certainly crashed. A refused connection alone can also be caused by
 * a firewall or a planned restart. It proves a crash only if a second node also suspects the
 * member, or if there is no other node that could confirm it.
 */
function hasCrashed({ probe, isConnected }: Health, context: VerdictContext): boolean {
  if (probe?.isRefused !== true || isConnected) return false

  const hasWitness = probe.accusers.size > 1
  return hasWitness || !context.others().some((other) => other.isConnected && isLive(other))
}

/**
 * Returns a reason to delay declaring a relayed member dead, if there is one. The silence may be
 * caused by the relay (the neighbour that passes on the member's heartbeats), or by a link beyond
 * the relay.
 */
function findDeferral(
  member: Health,
  context: VerdictContext,
  { suspectAt, deadAt }: Deadlines,
): { readonly reason: DeferralReason; readonly until: number } | undefined {
  if (member.path.kind !== 'relayed' || !isLive(member.path.relay)) return undefined
  const { relay } = member.path
  const distance = context.distanceOf(member)

  // Row 5: wait for a relay that is restarting, unless a near member was already missing before the
  // restart. A far member still gets the extra time, because its earlier silence may be a WAN
  // outage.
  if (relay.restartDeadline !== undefined) {
    if (distance.kind === 'near' && wasMissedBefore(member, relay, suspectAt)) return undefined
    return { reason: 'relay-restarts', until: deadlinesOf(relay, context).deadAt }
  }

  // Row 6: wait until the relay has responded to a recent sync. A far member's timeout already
  // includes the time for that sync. A relay that is reconnecting is suspect, and can respond once
  // its handshake is done.
  const syncMs = handshakeRoundTrips * (relay.link?.roundTripMs ?? 0)
  const hasResponded =
    relay.lastSyncStartedAt >= (distance.kind === 'far' ? deadAt - syncMs : suspectAt)
  const canRespond = relay.isDirect || relay.status === 'suspect'
  if (!hasResponded && canRespond) {
    const { deadAfterMs } = timeoutsOf(relay, context.distanceOf(relay), context.heartbeatMs)
    return { reason: 'relay-has-not-answered', until: deadAt + deadAfterMs }
  }

  // Row 7: a WAN outage beyond the relay extends the suspicion period.
  if (isBehindOutage(member, context)) {
    const { outageGraceMs } = timeoutsOf(member, distance, context.heartbeatMs)
    return { reason: 'outage-beyond-relay', until: deadAt + outageGraceMs }
  }
  return undefined
}

/**
 * Returns whether another node had already confirmed a member's silence before the member's relay
 * announced its restart.
 */
function wasMissedBefore({ isAccused, probe }: Health, relay: Health, suspectAt: number): boolean {
  const wasAccused = isAccused && probe !== undefined && probe.openedAt < relay.lastSeenAt
  const hadNoEvidence = relay.lastSyncStartedAt >= suspectAt
  return wasAccused || hadNoEvidence
}

/**
 * Returns whether a WAN outage may explain a relayed member's silence. The relay still responds
 * when a link beyond it is down. In that case no node accuses the member itself, but the node at
 * the far end of the link is accused or has just come back.
 */
function isBehindOutage(member: Health, context: VerdictContext): boolean {
  if (member.isAccused) return false

  return context.others().some((farEnd) => {
    const isInOutage = farEnd.status === 'suspect' && farEnd.isAccused
    const hasReturned = farEnd.status === 'alive' && farEnd.statusChangedAt > member.statusChangedAt
    return (isInOutage || hasReturned) && context.distanceOf(farEnd).kind === 'far'
  })
}
