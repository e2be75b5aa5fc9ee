/**
 * Recognises pairs. Two servers with the same entity ID become a pair once they have run
 * concurrently while one of them was a standby. Each then saves and publishes who its partner is,
 * so that all nodes know about the pair, even during a partition or after a restart.
 */
import type { Partner } from '../description.ts'
import { isLive } from '../liveness/health.ts'
import { isDescribed, isStandby, minOverlapMs, type Member } from '../member.ts'

/**
 * Returns this node's partner, or undefined if there is none. A running node with the same entity
 * ID is the partner if one of the two is a standby, or if this node already has a partner.
 * Otherwise, the result is `knownPartner`, which was saved earlier.
 */
export function partnerOf(
  self: Member,
  others: readonly Member[],
  knownPartner: Partner | undefined,
): Partner | undefined {
  const sameEntityMembers = others
    .filter(isDescribed)
    .filter(({ feed }) => feed.entity === self.feed.entity)

  // After a restart, this server's previous incarnation is still listed with the same entity ID,
  // and must not be mistaken for a partner. So require a sign of life from well after the current
  // incarnation started, which the previous one cannot give.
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

/** Returns whether any live member names this member as its partner. */
export const isPartner = ({ peer }: Member, members: readonly Member[]): boolean =>
  members.some((other) => isLive(other) && other.description?.partner?.peer === peer)

/** Returns a member's partner, if the partner has disappeared without a goodbye. */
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
