/**
 * Spreads the states of a node that returns from an outage, as soon as it has one connection on its
 * LAN: its _way in_. The first sync there shows which of the node's updates the neighbour has missed.
 * The other members lack the same ones, so the node gossips them again, and the neighbour forwards
 * them. The others would otherwise wait for the next heartbeat, or for their own handshake.
 */
import type { SyncResponse } from '../../feed/messages.ts'
import type { Member } from '../../membership/member.ts'
import type { Memberlist } from '../../membership/memberlist.ts'
import type { Gossip } from '../gossip.ts'
import type { LastingExchange } from './lasting-exchange.ts'

export interface WayInDependencies {
  readonly memberlist: Memberlist
  readonly gossip: Pick<Gossip, 'publishSince'>
  readonly lastingExchange: Pick<LastingExchange, 'hasSupersededEntries'>
}

/** Returns whether a new neighbour is the only one whose connection is known to work. */
export const isWayIn = (memberlist: Memberlist, neighbour: Member): boolean =>
  memberlist.neighbours().every((member) => member === neighbour || member.status !== 'alive')

/** `header` begins the first sync response of a neighbour that has `since` of this node's updates. */
export function repeatMissedUpdates(
  { memberlist, gossip, lastingExchange }: WayInDependencies,
  { contact, health }: Member,
  header: SyncResponse,
  since: number,
): void {
  // On a WAN link, the neighbour's own sync would carry the same updates a second time.
  const isOnLan = contact.wasDiscovered || health.timing?.isNear === true
  if (!isOnLan) return

  // If this node suspects a live member or considers it dead, that member has missed this node too.
  // A brief interruption or a start leaves no such member, so the node then repeats nothing.
  const hasLostMembers = header.feeds.some(({ peer, isActive }) => {
    const status = memberlist.find(peer)?.status
    return isActive && (status === 'suspect' || status === 'dead')
  })
  if (!hasLostMembers) return

  // Only a sync sends the newer version of an overwritten value first, so leave such updates to it.
  const { feed } = memberlist.self
  const hasOldValues = header.groups.some(({ channel }) =>
    lastingExchange.hasSupersededEntries({ feed, since }, channel),
  )
  // Connections from before an outage may still look open, and would prevent the forwarding.
  gossip.publishSince(hasOldValues ? feed.length : since, { connections: 1, suspects: [] })
}
