/**
 * Classifies members as near or far, which determines how long they may be silent before they are
 * declared dead.
 *
 * For a neighbour, ping times decide (see `connection-timing.ts`). For other members, each node
 * publishes the name of its site and the timeout of its slowest WAN link. A site is named after its
 * oldest node. A member of this node's site is near, and any other member gets the longest published
 * timeout. In a cluster without WAN links, nodes publish neither, and every member is near.
 */
import type { Description } from '../description.ts'
import { isDescribed, type DescribedMember, type Member } from '../member.ts'
import type { Health } from './health.ts'
import { wanTimeoutMs, wanTimeoutRangeMs, type Distance } from './timeouts.ts'

export const nearDistance: Distance = { kind: 'near' }

interface DistanceInputs {
  readonly isInOwnSite: boolean
  /** The result of `slowestLinkTimeoutMs`. */
  readonly slowestTimeoutMs: number
}

export function distanceOf(
  { timing, isDirect }: Health,
  { isInOwnSite, slowestTimeoutMs }: DistanceInputs,
): Distance {
  if (timing?.isNear === true) return nearDistance

  const measuredMs = timing === undefined ? 0 : wanTimeoutMs(timing.roundTripMs)
  const assumedMs = isDirect || isInOwnSite ? 0 : slowestTimeoutMs
  const timeoutMs = Math.max(measuredMs, assumedMs)
  return timeoutMs === 0 ? nearDistance : { kind: 'far', timeoutMs }
}

export function isSameSite(a: Member, b: Member | undefined): boolean {
  const site = a.description?.site
  return site !== undefined && site === b?.description?.site
}

/**
 * Returns the failure-detection timeout of the slowest WAN link in the cluster, or 0 if there is no
 * WAN link.
 */
export function slowestLinkTimeoutMs(self: Member, live: readonly Member[]): number {
  const reportedTimeouts = live.filter((member) => member !== self).map(reportedLinkTimeoutMs)
  return Math.min(wanTimeoutRangeMs.max, Math.max(ownLinkTimeoutMs(live), ...reportedTimeouts))
}

/**
 * Returns what this node publishes about its place in the network: the name of its site, and the
 * failure-detection timeout of its slowest WAN link. The timeout is rounded up to whole seconds, so
 * that it rarely has to be republished.
 */
export function describeSite(
  self: Member,
  live: readonly Member[],
): Pick<Description, 'site' | 'lineMs'> {
  if (slowestLinkTimeoutMs(self, live) === 0) return {}

  const isNear = (member: Member): boolean =>
    member === self || member.health.timing?.isNear === true
  const [site] = live.filter(isDescribed).filter(isNear).map(siteOf).sort()
  return { site, lineMs: Math.ceil(ownLinkTimeoutMs(live) / 1000) * 1000 }
}

const siteOf = ({ peer, description }: DescribedMember): string =>
  description.site ?? `${description.incarnation}-${peer.slice(-6)}`

/**
 * Returns the failure-detection timeout of this node's slowest WAN link, or 0 if it has none. A
 * link still counts after its connection has closed, until the heartbeats of the member at the
 * other end start to arrive through a relay.
 */
function ownLinkTimeoutMs(live: readonly Member[]): number {
  const timeouts = live.map(({ health: { timing, isDirect } }) =>
    timing !== undefined && !timing.isNear && isDirect ? wanTimeoutMs(timing.roundTripMs) : 0,
  )
  return Math.max(0, ...timeouts)
}

/**
 * Returns the failure-detection timeout that a member has published for its slowest WAN link.
 * Returns 0 for a silent member that is no longer active, such as the old incarnation of a
 * restarted server, because its links are gone.
 */
function reportedLinkTimeoutMs({ feed, status, description }: Member): number {
  const hasLinks = feed.isActive || status === 'alive'
  return hasLinks ? (description?.lineMs ?? 0) : 0
}
