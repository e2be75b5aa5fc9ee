/**
 * Works out which servers are directly connected, for the cluster map in the web UI. A node knows
 * only its own connections, so each daemon shares its list with the other servers as member
 * metadata.
 */
import type { MemberView } from '../../cluster/views.ts'

/**
 * Largest cluster for which the web UI draws a map, since a bigger one would be unreadable. In
 * larger clusters daemons don't publish their connections, because every new connection would cause
 * a message to all members.
 */
export const maxServersOnMap = 9

/**
 * Returns the last 8 characters of a member's peer ID, which are enough to identify it in a small
 * cluster.
 */
const shortPeerIdOf = ({ peer }: MemberView): string => peer.slice(-8)

/**
 * Builds the member metadata that lists this node's direct connections. Returns an empty object if
 * the cluster is too large for the map.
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
 * Returns the peer IDs of the members that are directly connected to `member`. Each end publishes
 * its own list of connections, and a list may be missing or outdated. A connection is included if
 * one end lists it, unless the other end is gone or has a list without it.
 */
export function connectedPeersOf(member: MemberView, members: readonly MemberView[]): string[] {
  const reportsConnection = (from: MemberView, to: MemberView): boolean | undefined => {
    if (from.status === 'dead' || from.status === 'left') return false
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
