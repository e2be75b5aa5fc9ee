/**
 * Who is connected with whom. A node knows only its own connections, so each daemon publishes them
 * as a fact, for the map on the page.
 */
import type { MemberView } from '../../cluster/views.ts'

/**
 * A map of more servers would be unreadable. They publish no connections, since each new one would
 * be a message to all.
 */
export const maxServersOnMap = 9

/** The end of a peer ID tells it from the others of a small cluster. */
const shortPeerIdOf = ({ peer }: MemberView): string => peer.slice(-8)

/** The fact that a node publishes, from the members that it lists. */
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
 * The peer IDs of the members with which this one is connected. One end of a connection is enough
 * to report it, unless the other denies it.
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
