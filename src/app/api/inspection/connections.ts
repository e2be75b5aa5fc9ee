/**
 * Works out which servers are neighbours, for the cluster map in the web UI. A node knows only its
 * own connections, so each daemon publishes a list of its connections in its member metadata, which
 * all other servers receive.
 */
import type { MemberView } from '../../../engine/model/views.ts'

/**
 * Largest cluster for which the web UI draws a map of the connections between servers, since a
 * bigger map would be unreadable. In larger clusters, daemons don't publish their connections
 * either, because each new connection would cause a message to all members.
 */
export const maxServersOnMap = 9

/**
 * Abbreviates a member's peer ID to the last 8 characters, which are enough to tell the members of
 * a small cluster apart.
 */
const shortPeerIdOf = ({ peer }: MemberView): string => peer.slice(-8)

const hasStopped = ({ status }: MemberView): boolean => status === 'dead' || status === 'left'

/**
 * Builds the metadata in which this node lists its neighbours. Returns an empty object if the
 * cluster is too large for the web UI to draw a map.
 */
export function createConnectionsMetadata(members: readonly MemberView[]): {
  readonly connections?: string
} {
  const liveMembers = members.filter(({ status }) => status === 'alive' || status === 'suspect')
  if (liveMembers.length >= maxServersOnMap) return {}
  return {
    connections: liveMembers
      .flatMap((other) => (other.connected ? shortPeerIdOf(other) : []))
      .join(),
  }
}

/**
 * Returns the peer IDs of the neighbours of `member`. Each member publishes a list of its
 * connections, but a list may be missing or outdated. Two live members therefore count as connected
 * if each lists the other, or if one does and the other has published no list.
 */
export function connectedPeersOf(member: MemberView, members: readonly MemberView[]): string[] {
  if (hasStopped(member)) return []

  const reportsConnection = (from: MemberView, to: MemberView): boolean | undefined => {
    if (hasStopped(from)) return false
    return from.status === 'self'
      ? to.connected
      : from.facts['connections']?.split(',').includes(shortPeerIdOf(to))
  }
  return members.flatMap((other) => {
    const reportsOfBothEnds =
      other === member ? [] : [reportsConnection(member, other), reportsConnection(other, member)]
    return reportsOfBothEnds.includes(true) && !reportsOfBothEnds.includes(false) ? other.peer : []
  })
}
