/**
 * Elects the active incarnation of each server: the node whose entries are used for that entity ID.
 * The live incarnation that started last wins, and a standby wins only if all candidates are
 * standbys. The start time and the standby flag are part of the signed feed, so all nodes elect the
 * same winner.
 */
import type { EntityId } from '../../../model/entity-id.ts'
import { isLive } from '../liveness/health.ts'
import { isDescribed, isStandby, type Member } from '../member.ts'

export function electActiveIncarnations(
  members: readonly Member[],
  self: Member,
): Map<EntityId, Member> {
  const candidates = members.filter((member) => isDescribed(member) && !member.feed.isIgnored)

  const isEstablished = ({ status, wasElected, feed }: Member): boolean =>
    status !== 'unheard' && (wasElected || feed.isComplete)
  const newest = bestPerEntity(candidates.filter(isEstablished))

  // An incarnation that has been silent since before its successor appeared has stopped. It must
  // not become active again, even if the successor stops too.
  const isSuperseded = (member: Member): boolean => {
    const successor = newest.get(member.feed.entity) ?? member
    if (successor === member || member === self) return false
    return member.health.lastSeenAt < successor.health.firstSeenAt
  }

  // A feed that is already active stays usable while it misses updates, as in a partition. Any
  // other feed must be complete first, so that outdated values do not reappear.
  const isUsable = ({ feed }: Member): boolean => feed.isActive || feed.isComplete

  return bestPerEntity(
    candidates.filter((member) => isLive(member) && isUsable(member) && !isSuperseded(member)),
  )
}

/**
 * Returns whether `a` beats `b` in the election between two incarnations with the same entity ID.
 */
export function outranks(a: Member, b: Member): boolean {
  if (isStandby(a) !== isStandby(b)) return isStandby(b)

  const incarnationDifference =
    (a.description?.incarnation ?? 0) - (b.description?.incarnation ?? 0)
  return incarnationDifference === 0 ? a.peer > b.peer : incarnationDifference > 0
}

function bestPerEntity(members: readonly Member[]): Map<EntityId, Member> {
  const bestByEntity = new Map<EntityId, Member>()
  for (const member of members) {
    const currentBest = bestByEntity.get(member.feed.entity)
    if (currentBest === undefined || outranks(member, currentBest)) {
      bestByEntity.set(member.feed.entity, member)
    }
  }
  return bestByEntity
}
