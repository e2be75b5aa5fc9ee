/**
 * Detects servers that run at the same time with the same entity ID, without being a standby pair.
 */
import type { EntityId } from '../../../model/entity-id.ts'
import { isStandby, type Member } from '../member.ts'
import { outranks } from './election.ts'

/**
 * Two incarnations are considered concurrent if the older one still shows signs of life this long
 * after the newer one appeared. A shorter overlap can be an ordinary restart.
 */
export const minOverlapMs = 1000

/**
 * After one node of a standby pair takes over, its partner gets this long to become the standby
 * before a conflict is reported.
 */
const takeoverGraceMs = 6000

export interface EntityConflict {
  /** The member whose entries are used for the disputed entity ID. */
  readonly winner: Member
  readonly losers: readonly Member[]
}

export function findEntityConflicts(
  members: readonly Member[],
  self: Member,
  now: number,
): EntityConflict[] {
  const byEntity = new Map<EntityId, Member[]>()
  for (const member of members) {
    const { entity } = member.feed
    if (member.status !== 'alive' || entity === '' || isStandby(member)) continue
    byEntity.set(entity, [...(byEntity.get(entity) ?? []), member])
  }

  return [...byEntity.values()].flatMap((incarnations) => {
    const [winner, ...losers] = incarnations.sort((a, b) => (outranks(a, b) ? -1 : 1))
    const [runnerUp] = losers
    if (winner === undefined || runnerUp === undefined) return []

    const takeoverEndsAt = Math.max(winner.lastStandbyAt, runnerUp.lastStandbyAt) + takeoverGraceMs
    // The last messages of a stopped incarnation can sit in a buffer and arrive after its successor
    // has appeared. To avoid a false conflict, measure the overlap from when this node first knew
    // both to be alive.
    const bothAliveAt = Math.max(winner.health.statusChangedAt, runnerUp.health.statusChangedAt)
    const conflictAt = Math.max(bothAliveAt + minOverlapMs, takeoverEndsAt)
    const runnerUpLastSeenAt = runnerUp === self ? now : runnerUp.health.lastSeenAt
    return runnerUpLastSeenAt >= conflictAt ? { winner, losers } : []
  })
}
