/** Finds servers that run at the same time with one entity ID, and are no standby pair. */
import type { EntityId } from '../../../model/entity-id.ts'
import { isStandby, type Member } from '../member.ts'
import { outranks } from './election.ts'

/** Two runs are side by side when the older one is still heard this long after the newer appeared. */
export const minOverlapMs = 1000

/** When one node of a pair takes over, the other notices within this time that it must stand by. */
const takeoverGraceMs = 6000

export interface EntityConflict {
  /** The reducer uses the entries of this one. */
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
    // The last messages of a run can wait in a buffer, and arrive together after its successor has
    // appeared. So the overlap counts from when this node knew both to be alive.
    const bothAliveAt = Math.max(winner.health.statusChangedAt, runnerUp.health.statusChangedAt)
    const conflictAt = Math.max(bothAliveAt + minOverlapMs, takeoverEndsAt)
    const runnerUpLastSeenAt = runnerUp === self ? now : runnerUp.health.lastSeenAt
    return runnerUpLastSeenAt >= conflictAt ? { winner, losers } : []
  })
}
