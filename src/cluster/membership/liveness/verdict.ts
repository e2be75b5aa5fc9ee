/**
 * The verdict on a member, as a pure function of the facts. `src/README.md` has it as a table,
 * whose rows the comments here cite.
 */
import { handshakeTrips } from '../../network/limits.ts'
import { isLive, type Health, type Hold, type Verdict } from './health.ts'
import { timeoutsOf, type Distance } from './timeouts.ts'

/** What a verdict needs beside the facts of its member. */
export interface Surroundings {
  readonly heartbeatMs: number
  /** All members but this node. */
  others(): readonly Health[]
  distanceOf(member: Health): Distance
}

export interface Deadlines {
  readonly suspectAt: number
  readonly deadAt: number
}

export function verdictOf(member: Health, around: Surroundings, now: number): Verdict {
  const deadlines = deadlinesOf(member, around)
  const { suspectAt, deadAt } = deadlines

  // Row 1
  if (member.returnsAt !== undefined) {
    if (now < deadAt) return { status: 'suspect', reason: 'restarts', until: deadAt }
    return { status: 'dead', reason: 'did-not-return' }
  }
  // Row 2
  if (hasCrashed(member, around)) {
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
  const hold = holdOf(member, around, deadlines)
  if (hold !== undefined && now < hold.until) {
    return { status: 'suspect', ...hold }
  }
  // Row 8
  return { status: 'dead', reason: 'silent' }
}

export function deadlinesOf(member: Health, around: Surroundings): Deadlines {
  const { evidenceAt, probe, returnsAt } = member
  const timeouts = timeoutsOf(member, around.distanceOf(member), around.heartbeatMs)
  if (returnsAt !== undefined) {
    return { suspectAt: Number.NEGATIVE_INFINITY, deadAt: returnsAt + timeouts.returnMs }
  }

  const quietAt = evidenceAt + timeouts.quietMs
  const suspectAt = Math.min(quietAt, probe?.suspectAt ?? quietAt)
  const earliestAt = Math.max(evidenceAt + timeouts.leastMs, probe?.recoveredAt ?? 0)
  return { suspectAt, deadAt: Math.max(suspectAt + timeouts.refuteMs, earliestAt) }
}

/**
 * A refused connection alone can come from a firewall or a planned restart. It proves a crash when
 * a second node misses the member too, or when there is no other node to ask.
 */
function hasCrashed({ probe, isConnected }: Health, around: Surroundings): boolean {
  if (probe?.isRefused !== true || isConnected) return false

  const hasWitness = probe.accusers.size > 1
  return hasWitness || !around.others().some((other) => other.isConnected && isLive(other))
}

/** The silence of a relayed member can be that of its relay, or of a link beyond it. */
function holdOf(
  member: Health,
  around: Surroundings,
  { suspectAt, deadAt }: Deadlines,
): { readonly reason: Hold; readonly until: number } | undefined {
  if (member.path.kind !== 'relayed' || !isLive(member.path.relay)) return undefined
  const { relay } = member.path
  const distance = around.distanceOf(member)

  // Row 5. A restart does not explain an earlier silence. That of a far member can be an outage.
  if (relay.returnsAt !== undefined) {
    if (distance.kind === 'near' && wasMissedBefore(member, relay, suspectAt)) return undefined
    return { reason: 'relay-restarts', until: deadlinesOf(relay, around).deadAt }
  }

  // Row 6. The timeout of a far member already has the time for a sync. A relay that is in a new
  // handshake is suspect, and will answer when that is done.
  const syncMs = handshakeTrips * (relay.link?.roundTripMs ?? 0)
  const hasAnswered = relay.syncedAt >= (distance.kind === 'far' ? deadAt - syncMs : suspectAt)
  const canAnswer = relay.isDirect || relay.status === 'suspect'
  if (!hasAnswered && canAnswer) {
    const { silenceMs } = timeoutsOf(relay, around.distanceOf(relay), around.heartbeatMs)
    return { reason: 'relay-has-not-answered', until: deadAt + silenceMs }
  }

  // Row 7
  if (isBehindOutage(member, around)) {
    const { graceMs } = timeoutsOf(member, distance, around.heartbeatMs)
    return { reason: 'outage-beyond-relay', until: deadAt + graceMs }
  }
  return undefined
}

/** Whether another node had confirmed the silence of a member before the goodbye of its relay. */
function wasMissedBefore({ isAccused, probe }: Health, relay: Health, suspectAt: number): boolean {
  const wasAccused = isAccused && probe !== undefined && probe.openedAt < relay.heardAt
  const hadNoEvidence = relay.syncedAt >= suspectAt
  return wasAccused || hadNoEvidence
}

/**
 * A relay answers also while a WAN link beyond it is out. Then no node accuses the member, but the
 * far end of that link is accused, or has just returned.
 */
function isBehindOutage(member: Health, around: Surroundings): boolean {
  if (member.isAccused) return false

  return around.others().some((end) => {
    const isOut = end.status === 'suspect' && end.isAccused
    const hasReturned = end.status === 'alive' && end.statusAt > member.statusAt
    return (isOut || hasReturned) && around.distanceOf(end).kind === 'far'
  })
}
