/**
 * Finds the sole relays, which in graph terms are the cut vertices of the cluster.
 *
 * A node publishes its neighbours only if it is connected to at most half of the other members, so
 * a full mesh publishes nothing. That is enough, because it applies to every node of the smallest
 * group that a sole relay cuts off. Two nodes count as connected unless one of them says otherwise.
 */
import { isDescribed, type DescribedMember, type Member } from './member.ts'
import type { Memberlist } from './memberlist.ts'

export interface SoleRelay {
  readonly relay: DescribedMember
  /**
   * The servers outside the largest group into which the cluster would split. If no single group is
   * the largest, all servers depend on the relay.
   */
  readonly dependants: readonly DescribedMember[]
}

const shortIdOf = ({ peer }: Member): string => peer.slice(-8)

/** Returns the neighbours that this node would publish, or undefined if it is well connected. */
export function describeNeighbours(memberlist: Memberlist): string[] | undefined {
  // A suspect member, such as one that is restarting, is not a missing connection.
  const otherCount = memberlist.others().filter(({ status }) => status === 'alive').length
  const neighbours = memberlist.neighbours()
  const isSparse = otherCount >= 2 && 2 * neighbours.length <= otherCount
  return isSparse ? neighbours.map(shortIdOf).sort() : undefined
}

export function findSoleRelays(memberlist: Memberlist): SoleRelay[] {
  const servers = memberlist
    .all()
    .filter(isDescribed)
    .filter(({ status }) => status === 'alive')
  const listedIds = new Set(servers.flatMap(({ description }) => description.neighbours ?? []))
  if (listedIds.size === 0) return []

  // All these servers are alive, so a graph that is already split is out of date.
  if (findGroups(servers).length > 1) return []

  return servers
    .filter((server) => listedIds.has(shortIdOf(server)))
    .flatMap((relay) => {
      const groups = findGroups(servers.filter((server) => server !== relay))
      const [largest, ...rest] = groups.sort((a, b) => b.length - a.length)
      if (largest === undefined || rest.length === 0) return []

      const isTie = rest.some((group) => group.length === largest.length)
      return [{ relay, dependants: (isTie ? groups : rest).flat() }]
    })
}

/** Divides the servers into groups that can reach each other. */
function findGroups(servers: readonly DescribedMember[]): DescribedMember[][] {
  const remaining = new Set(servers)
  const groups: DescribedMember[][] = []

  for (const first of remaining) {
    remaining.delete(first)
    const group = [first]
    for (const server of group) {
      const neighbours = [...remaining].filter((other) => areConnected(server, other))
      for (const neighbour of neighbours) remaining.delete(neighbour)
      group.push(...neighbours)
    }
    groups.push(group)
  }
  return groups
}

const areConnected = (a: DescribedMember, b: DescribedMember): boolean =>
  mayList(a, b) && mayList(b, a)

const mayList = ({ description }: DescribedMember, other: Member): boolean =>
  description.neighbours?.includes(shortIdOf(other)) ?? true
