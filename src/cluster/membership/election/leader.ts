/**
 * Chooses one server as the leader for a state channel (a named set of replicated values, such as
 * `device_state`). The leader is the longest-running server that publishes to the channel. If the
 * caller gives the number of servers, there is a leader only while a majority of them is alive.
 */
import type { EntityId } from '../../../model/entity-id.ts'
import type { DescribedMember } from '../member.ts'

/**
 * A leader needs a majority of votes, and the two servers of a failover pair each hold half a vote.
 * One of the two gets this tiny amount more, and the other this much less, so that a partition
 * between them cannot produce a tie.
 */
const tieBreakVote = 1 / 1024

/**
 * Returns the leader of a state channel, such as `device_state`: the longest-running server that
 * publishes to it. If `serverCount` is above 1, there is a leader only while the alive publishers
 * are a majority of that count.
 */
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

  // Collect the candidates for leader, starting with the servers whose data the cluster currently
  // uses. Just after a partition heals, a server can be alive and vote before its data is used
  // again. Include such returning servers too, so that a server that votes can also win.
  const active = publishers.filter(({ feed }) => feed.isActive)
  const activeEntities = new Set(servers.flatMap(({ feed }) => (feed.isActive ? feed.entity : [])))
  const returning = voters.filter(({ feed }) => !activeEntities.has(feed.entity))
  return [...active, ...returning].sort(compareByStartTime)[0]
}

/** Counts the votes of the given members, with at most one vote per entity ID. */
function countVotes(alive: readonly DescribedMember[]): number {
  const votes = new Map<EntityId, number>()
  for (const member of alive) {
    const { entity } = member.feed
    votes.set(entity, Math.min(1, (votes.get(entity) ?? 0) + voteShareOf(member)))
  }
  return [...votes.values()].reduce((sum, vote) => sum + vote, 0)
}

/**
 * Returns a member's weight in the majority that a leader needs. A single server has one vote. The
 * two servers of a failover pair get about half each, regardless of which one is the standby.
 */
function voteShareOf({ description: { name, partner } }: DescribedMember): number {
  if (partner === undefined) return 1
  if (name === partner.name) return 0.5
  return name < partner.name ? 0.5 + tieBreakVote : 0.5 - tieBreakVote
}

function compareByStartTime(a: DescribedMember, b: DescribedMember): number {
  return a.description.incarnation - b.description.incarnation || (a.peer < b.peer ? -1 : 1)
}
