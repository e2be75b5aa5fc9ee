/**
 * Chooses the run that speaks for each entity: of all live ones the one that started last, and a
 * standby only if all are. Both facts are part of the signed feed, so all nodes choose the same
 * one.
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

  // A run that was not heard after a later one had appeared is over, also if the later one stops.
  const isSuperseded = (member: Member): boolean => {
    const successor = newest.get(member.feed.entity) ?? member
    if (successor === member || member === self) return false
    return member.health.lastSeenAt < successor.health.firstSeenAt
  }

  // An active feed stays active during a partition. Any other one must be complete first, so that
  // no old value comes back.
  const isUsable = ({ feed }: Member): boolean => feed.isActive || feed.isComplete

  return bestPerEntity(
    candidates.filter((member) => isLive(member) && isUsable(member) && !isSuperseded(member)),
  )
}

/** Whether `a` wins against `b`, another run of its entity. */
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
