/**
 * Decides when to _trim_ this node's feed: to drop its shared values. A feed is only their fast
 * path. A node that starts later gets them from a Merkle diff, as after a restart of this node, and
 * need not download them before it can use the feed.
 */
import type { KnownServers } from '../../membership/known-servers.ts'
import type { Memberlist } from '../../membership/memberlist.ts'
import type { Gossip } from '../gossip.ts'
import type { Replica } from '../replica.ts'
import type { Acknowledgements } from '../sync/acknowledgements.ts'

/** A smaller gain is not worth a trim. These characters take half a second at 512 kbit/s. */
const minGain = 64 * 1024

export interface FeedTrimmerDependencies {
  readonly memberlist: Memberlist
  readonly knownServers: Pick<KnownServers, 'hasAbsentServer'>
  readonly replica: Pick<Replica, 'trimOwnFeed'>
  readonly gossip: Pick<Gossip, 'isPublishing' | 'publishSince'>
  readonly acks: Pick<Acknowledgements, 'hasAcknowledgedAll' | 'onTrim'>
}

/** Call this once per heartbeat. */
export function trimFeedIfDue(deps: FeedTrimmerDependencies): void {
  const { memberlist, knownServers, replica, gossip, acks } = deps
  const { feed } = memberlist.self
  if (!gossip.isPublishing || feed.trimGain <= minGain || !feed.canTrim) return

  // A server that has missed some values needs the feed, because a Merkle diff would also send all
  // other values in their buckets. A node that is alone may not have met that server yet.
  const members = memberlist.others().filter(({ status }) => status !== 'left')
  if (members.length === 0 || knownServers.hasAbsentServer) return
  if (!members.every((member) => acks.hasAcknowledgedAll(member))) return

  const { length } = feed
  replica.trimOwnFeed()
  acks.onTrim(members)
  gossip.publishSince(length)
}
