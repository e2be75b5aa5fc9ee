/**
 * Whether a member is near or far. Pings decide it for a neighbour (`link.ts`). Any other member is
 * near if it belongs to the same site, and otherwise gets the timeout of the cluster's slowest
 * link.
 *
 * A site consists of nodes that are near each other, and has the name of the oldest one. Nodes tell
 * their site and their slowest link only in a cluster that has far members.
 */
import type { Description } from '../description.ts'
import { isDescribed, type DescribedMember, type Member } from '../member.ts'
import type { Health } from './health.ts'
import { wanTimeoutMs, wanTimeoutRangeMs, type Distance } from './timeouts.ts'

export const nearDistance: Distance = { kind: 'near' }

interface DistanceInputs {
  /** Whether the member belongs to the site of this node. */
  readonly isInOwnSite: boolean
  /** The result of `slowestLinkMs`. */
  readonly slowestTimeoutMs: number
}

export function distanceOf(
  { link, isDirect }: Health,
  { isInOwnSite, slowestTimeoutMs }: DistanceInputs,
): Distance {
  if (link?.isNear === true) return nearDistance

  const measuredMs = link === undefined ? 0 : wanTimeoutMs(link.roundTripMs)
  const assumedMs = isDirect || isInOwnSite ? 0 : slowestTimeoutMs
  const timeoutMs = Math.max(measuredMs, assumedMs)
  return timeoutMs === 0 ? nearDistance : { kind: 'far', timeoutMs }
}

export function isSameSite(a: Member, b: Member | undefined): boolean {
  const site = a.description?.site
  return site !== undefined && site === b?.description?.site
}

/** The timeout of the slowest WAN link of the cluster, or 0 if it has none. */
export function slowestLinkTimeoutMs(self: Member, live: readonly Member[]): number {
  const reportedTimeouts = live.filter((member) => member !== self).map(reportedLinkTimeoutMs)
  return Math.min(wanTimeoutRangeMs.max, Math.max(ownLinkTimeoutMs(live), ...reportedTimeouts))
}

/** What the description of this node says of its site. It changes only in whole seconds. */
export function describeSite(
  self: Member,
  live: readonly Member[],
): Pick<Description, 'site' | 'lineMs'> {
  if (slowestLinkTimeoutMs(self, live) === 0) return {}

  const isNear = (member: Member): boolean => member === self || member.health.link?.isNear === true
  const [site] = live.filter(isDescribed).filter(isNear).map(siteOf).sort()
  return { site, lineMs: Math.ceil(ownLinkTimeoutMs(live) / 1000) * 1000 }
}

const siteOf = ({ peer, description }: DescribedMember): string =>
  description.site ?? `${description.incarnation}-${peer.slice(-6)}`

/**
 * The timeout of this node's slowest link. A closed link is included until its member is relayed.
 */
function ownLinkTimeoutMs(live: readonly Member[]): number {
  const timeouts = live.map(({ health: { link, isDirect } }) =>
    link !== undefined && !link.isNear && isDirect ? wanTimeoutMs(link.roundTripMs) : 0,
  )
  return Math.max(0, ...timeouts)
}

/** The timeout of a member's slowest link. A silent run that was replaced has no links. */
function reportedLinkTimeoutMs({ feed, status, description }: Member): number {
  const hasLinks = feed.isActive || status === 'alive'
  return hasLinks ? (description?.lineMs ?? 0) : 0
}
