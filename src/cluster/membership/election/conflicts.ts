/** Finds servers that run at the same time with one entity ID, and are no standby pair. */
import type { EntityId } from '../../../model/entity-id.ts'
import { isStandby, type Member } from '../member.ts'
import { precedes } from './election.ts'

/** Two runs are side by side when the older one is still heard this long after the newer appeared. */
export const overlapMs = 1000

/** When one node of a pair takes over, the other notices within this time that it must stand by. */
const takeOverMs = 6000

export interface Conflict {
  /** The reducer uses the entries of this one. */
  readonly winner: Member
  readonly losers: readonly Member[]
}

export function conflictsOf(all: readonly Member[], self: Member, now: number): Conflict[] {
  const byEntity = new Map<EntityId, Member[]>()
  for (const member of all) {
    const { entity } = member.feed
    if (member.status !== 'alive' || entity === '' || isStandby(member)) continue
    byEntity.set(entity, [...(byEntity.get(entity) ?? []), member])
  }

  return [...byEntity.values()].flatMap((runs) => {
    const [winner, ...losers] = runs.sort((a, b) => (precedes(a, b) ? -1 : 1))
    const [rival] = losers
    if (winner === undefined || rival === undefined) return []

    const tookOverAt = Math.max(winner.stoodByAt, rival.stoodByAt) + takeOverMs
    // The last messages of a run can wait in a buffer, and arrive together after its successor has
    // appeared. So the overlap counts from when this node knew both to be alive.
    const bothAliveAt = Math.max(winner.health.statusAt, rival.health.statusAt)
    const conflictAt = Math.max(bothAliveAt + overlapMs, tookOverAt)
    const rivalHeardAt = rival === self ? now : rival.health.heardAt
    return rivalHeardAt >= conflictAt ? { winner, losers } : []
  })
}
