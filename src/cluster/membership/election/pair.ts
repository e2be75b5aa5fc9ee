/**
 * Two servers with one entity ID are a pair once they have run side by side while one of them was a
 * standby. Each keeps its partner on disk and tells it in its description, so all nodes know the
 * pair, also during a partition and after a restart.
 */
import type { Partner } from '../description.ts'
import { isLive } from '../liveness/health.ts'
import { isDescribed, isStandby, type Member } from '../member.ts'
import { minOverlapMs } from './conflicts.ts'

/** The partner of this node, given the one that it has had. */
export function partnerOf(
  self: Member,
  others: readonly Member[],
  knownPartner: Partner | undefined,
): Partner | undefined {
  const sameEntityMembers = others
    .filter(isDescribed)
    .filter(({ feed }) => feed.entity === self.feed.entity)

  // An earlier run of this node is not heard after this one has started.
  const runsConcurrently = ({ status, health }: Member): boolean =>
    status === 'alive' && health.lastSeenAt > self.health.firstSeenAt + minOverlapMs
  const isIntendedPair = (candidate: Member): boolean =>
    knownPartner !== undefined || isStandby(candidate) || isStandby(self)
  const running = sameEntityMembers.find(
    (candidate) => runsConcurrently(candidate) && isIntendedPair(candidate),
  )
  if (running !== undefined) return { name: running.description.name, peer: running.peer }
  if (knownPartner === undefined) return undefined

  const hasLeft = sameEntityMembers.some(
    ({ peer, status }) => peer === knownPartner.peer && status === 'left',
  )
  return hasLeft ? { ...knownPartner, hasLeft } : knownPartner
}

/** Whether a live node has this run as its partner. */
export const isPartner = ({ peer }: Member, members: readonly Member[]): boolean =>
  members.some((other) => isLive(other) && other.description?.partner?.peer === peer)

/** The partner of a live member, if it is gone without a goodbye. */
export function missingPartnerOf(member: Member, members: readonly Member[]): Partner | undefined {
  const partner = member.description?.partner
  if (partner === undefined || partner.hasLeft === true) return undefined

  const sameEntityMembers = members.filter(
    (other) => other !== member && other.feed.entity === member.feed.entity,
  )
  const hasLeft = sameEntityMembers.some(
    ({ peer, status }) => peer === partner.peer && status === 'left',
  )
  return hasLeft || sameEntityMembers.some(isLive) ? undefined : partner
}
