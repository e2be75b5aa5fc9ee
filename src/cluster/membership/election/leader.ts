/** The leader of a channel: of all servers that publish it, the one that started first. */
import type { EntityId } from '../../../model/entity-id.ts'
import type { DescribedMember } from '../member.ts'

/**
 * One node of a pair has this much more than half a vote, so that a partition cannot end in a tie.
 */
const tieBreakVote = 1 / 1024

/** Undefined unless the live publishers are a majority of `serverCount`. */
export function leaderOf(
  servers: readonly DescribedMember[],
  channel: string,
  serverCount: number,
): DescribedMember | undefined {
  const publishers = servers.filter(({ description }) =>
    description.channels.some((role) => role.channel === channel && role.publish),
  )

  const voters = publishers.filter(({ status }) => status === 'alive')
  if (serverCount > 1 && 2 * countVotes(voters) <= serverCount) return undefined

  // Each server that votes is a candidate. After a partition it is alive before its feed is active.
  const active = publishers.filter(({ feed }) => feed.isActive)
  const activeEntities = new Set(servers.flatMap(({ feed }) => (feed.isActive ? feed.entity : [])))
  const returning = voters.filter(({ feed }) => !activeEntities.has(feed.entity))
  return [...active, ...returning].sort(compareByStartTime)[0]
}

/** Each entity has one vote. */
function countVotes(alive: readonly DescribedMember[]): number {
  const votes = new Map<EntityId, number>()
  for (const member of alive) {
    const { entity } = member.feed
    votes.set(entity, Math.min(1, (votes.get(entity) ?? 0) + voteShareOf(member)))
  }
  return [...votes.values()].reduce((sum, vote) => sum + vote, 0)
}

/** The nodes of a pair share their vote, whichever of them is the standby. */
function voteShareOf({ description: { name, partner } }: DescribedMember): number {
  if (partner === undefined) return 1
  if (name === partner.name) return 0.5
  return name < partner.name ? 0.5 + tieBreakVote : 0.5 - tieBreakVote
}

function compareByStartTime(a: DescribedMember, b: DescribedMember): number {
  return a.description.incarnation - b.description.incarnation || (a.peer < b.peer ? -1 : 1)
}
