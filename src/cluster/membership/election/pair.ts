/**
 * Two servers with one entity ID are a pair once they have run side by side while one of them was a
 * standby. Each keeps its partner on disk and tells it in its description, so all nodes know the
 * pair, also during a partition and after a restart.
 */
import type { Partner } from '../description.ts'
import { isLive } from '../liveness/health.ts'
import { isDescribed, isStandby, type Member } from '../member.ts'
import { overlapMs } from './conflicts.ts'

/** The partner of this node, given the one that it has had. */
export function partnerOf(
  self: Member,
  others: readonly Member[],
  known: Partner | undefined,
): Partner | undefined {
  const twins = others.filter(isDescribed).filter(({ feed }) => feed.entity === self.feed.entity)

  // An earlier run of this node is not heard after this one has started.
  const runsBeside = ({ status, health }: Member): boolean =>
    status === 'alive' && health.heardAt > self.health.appearedAt + overlapMs
  const isIntended = (twin: Member): boolean =>
    known !== undefined || isStandby(twin) || isStandby(self)
  const running = twins.find((twin) => runsBeside(twin) && isIntended(twin))
  if (running !== undefined) return { name: running.description.name, peer: running.peer }
  if (known === undefined) return undefined

  const hasLeft = twins.some(({ peer, status }) => peer === known.peer && status === 'left')
  return hasLeft ? { ...known, hasLeft } : known
}

/** Whether a live node has this run as its partner. */
export const isPartner = ({ peer }: Member, all: readonly Member[]): boolean =>
  all.some((other) => isLive(other) && other.description?.partner?.peer === peer)

/** The partner of a live member, if it is gone without a goodbye. */
export function missingPartnerOf(member: Member, all: readonly Member[]): Partner | undefined {
  const partner = member.description?.partner
  if (partner === undefined || partner.hasLeft === true) return undefined

  const twins = all.filter((other) => other !== member && other.feed.entity === member.feed.entity)
  const hasLeft = twins.some(({ peer, status }) => peer === partner.peer && status === 'left')
  return hasLeft || twins.some(isLive) ? undefined : partner
}
