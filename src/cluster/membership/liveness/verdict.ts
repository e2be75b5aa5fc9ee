/**
 * The verdict on a member, as a pure function of the facts. `src/README.md` has it as a table,
 * whose rows the comments here cite.
 */
import { handshakeRoundTrips } from '../../network/limits.ts'
import { isLive, type Health, type DeferralReason, type Verdict } from './health.ts'
import { timeoutsOf, type Distance } from './timeouts.ts'

/** What a verdict needs beside the facts of its member. */
export interface VerdictContext {
  readonly heartbeatMs: number
  /** All members but this node. */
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

  // Row 1
  if (member.restartDeadline !== undefined) {
    if (now < deadAt) return { status: 'suspect', reason: 'restarts', until: deadAt }
    return { status: 'dead', reason: 'did-not-return' }
  }
  // Row 2
  if (hasCrashed(member, context)) {
    return { status: 'dead', reason: 'crashed' }
  }
  // Row 3
  if (now < suspectAt && !member.isAccused) {
    return { status: 'alive', reason: 'heard', until: suspectAt }
  }
  // Row 4
  if (now < deadAt) {
    return { status: 'suspect', reason: 'may-refute', until: deadAt }
  }
  // Rows 5 to 7
  const deferral = findDeferral(member, context, deadlines)
  if (deferral !== undefined && now < deferral.until) {
    return { status: 'suspect', ...deferral }
  }
  // Row 8
  return { status: 'dead', reason: 'silent' }
}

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
 * A refused connection alone can come from a firewall or a planned restart. It proves a crash when
 * a second node misses the member too, or when there is no other node to ask.
 */
function hasCrashed({ probe, isConnected }: Health, context: VerdictContext): boolean {
  if (probe?.isRefused !== true || isConnected) return false

  const hasWitness = probe.accusers.size > 1
  return hasWitness || !context.others().some((other) => other.isConnected && isLive(other))
}

/** The silence of a relayed member can be that of its relay, or of a link beyond it. */
function findDeferral(
  member: Health,
  context: VerdictContext,
  { suspectAt, deadAt }: Deadlines,
): { readonly reason: DeferralReason; readonly until: number } | undefined {
  if (member.path.kind !== 'relayed' || !isLive(member.path.relay)) return undefined
  const { relay } = member.path
  const distance = context.distanceOf(member)

  // Row 5. A restart does not explain an earlier silence. That of a far member can be an outage.
  if (relay.restartDeadline !== undefined) {
    if (distance.kind === 'near' && wasMissedBefore(member, relay, suspectAt)) return undefined
    return { reason: 'relay-restarts', until: deadlinesOf(relay, context).deadAt }
  }

  // Row 6. The timeout of a far member already has the time for a sync. A relay that is in a new
  // handshake is suspect, and will answer when that is done.
  const syncMs = handshakeRoundTrips * (relay.link?.roundTripMs ?? 0)
  const hasResponded =
    relay.lastSyncStartedAt >= (distance.kind === 'far' ? deadAt - syncMs : suspectAt)
  const canRespond = relay.isDirect || relay.status === 'suspect'
  if (!hasResponded && canRespond) {
    const { deadAfterMs } = timeoutsOf(relay, context.distanceOf(relay), context.heartbeatMs)
    return { reason: 'relay-has-not-answered', until: deadAt + deadAfterMs }
  }

  // Row 7
  if (isBehindOutage(member, context)) {
    const { outageGraceMs } = timeoutsOf(member, distance, context.heartbeatMs)
    return { reason: 'outage-beyond-relay', until: deadAt + outageGraceMs }
  }
  return undefined
}

/** Whether another node had confirmed the silence of a member before the goodbye of its relay. */
function wasMissedBefore({ isAccused, probe }: Health, relay: Health, suspectAt: number): boolean {
  const wasAccused = isAccused && probe !== undefined && probe.openedAt < relay.lastSeenAt
  const hadNoEvidence = relay.lastSyncStartedAt >= suspectAt
  return wasAccused || hadNoEvidence
}

/**
 * A relay answers also while a WAN link beyond it is out. Then no node accuses the member, but the
 * far end of that link is accused, or has just returned.
 */
function isBehindOutage(member: Health, context: VerdictContext): boolean {
  if (member.isAccused) return false

  return context.others().some((farEnd) => {
    const isInOutage = farEnd.status === 'suspect' && farEnd.isAccused
    const hasReturned = farEnd.status === 'alive' && farEnd.statusChangedAt > member.statusChangedAt
    return (isInOutage || hasReturned) && context.distanceOf(farEnd).kind === 'far'
  })
}
