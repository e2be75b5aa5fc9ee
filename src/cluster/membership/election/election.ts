/**
 * Elects the active incarnation for each entity ID. Several incarnations can share an entity ID,
 * for example after a restart or in a pair.
 *
 * The live incarnation that started last normally wins, and a standby wins only if all candidates
 * are standbys. No votes are exchanged: each node publishes its start time and standby flag, and
 * every node applies the same rules to them.
 */
import type { EntityId } from '../../../model/entity-id.ts'
import { isLive } from '../liveness/health.ts'
import { isDescribed, isStandby, type Member } from '../member.ts'

export function electActiveIncarnations(
  members: readonly Member[],
  self: Member,
): Map<EntityId, Member> {
  const candidates = members.filter((member) => isDescribed(member) && !member.feed.isIgnored)

  const successorsByEntity = bestPerEntity(candidates.filter(({ isEstablished }) => isEstablished))

  // Detects the old incarnation of a server that has restarted: it has been silent since before the
  // new one appeared. The old incarnation must not become active again, even if the new one stops
  // too.
  const isSuperseded = (member: Member): boolean => {
    const successor = successorsByEntity.get(member.feed.entity) ?? member
    if (successor === member || member === self) return false

    // A server that a clone has hidden may have failed meanwhile, and its values would then be old.
    // While it is suspect, it must therefore not take the clone's place. A server of a pair does
    // take over, or the lamps would go off.
    const isPaired = isStandby(member) || member.description?.partner !== undefined
    if (member.status === 'suspect' && !member.feed.isActive && !isPaired) return true
    return member.health.lastSeenAt < successor.health.firstSeenAt
  }

  // To become elected, a member needs a complete feed on this node, because a partial one could
  // bring back outdated values. To stay elected, it does not: a feed that is already active may
  // miss updates, as in a partition.
  const isUsable = ({ feed }: Member): boolean => feed.isActive || feed.isComplete

  return bestPerEntity(
    candidates.filter((member) => isLive(member) && isUsable(member) && !isSuperseded(member)),
  )
}

/**
 * Returns whether `a` wins the election over `b`, which has the same entity ID. A non-standby beats
 * a standby. Otherwise, the member that started later wins.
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
