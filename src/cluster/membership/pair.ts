/**
 * Two servers with one entity ID are a pair once they have run side by side while one of them stood
 * by. Each keeps its partner on disk and names it in its description, so all nodes know the pair,
 * also during a partition and after a restart.
 */
import { conflictMs, isStandby } from './election.ts'
import { isLive } from './failure-detector.ts'
import type { Member, Partner } from './member.ts'

/** The partner of this node, given the one that it has had. */
export function partnerOf(
  self: Member,
  all: readonly Member[],
  known: Partner | undefined,
): Partner | undefined {
  const twins = all.filter((other) => other !== self && other.feed.entity === self.feed.entity)
  // An earlier run of this node is not heard after this one has started.
  const runsBeside = ({ status, health }: Member): boolean =>
    status === 'alive' && health.heardAt > self.health.appearedAt + conflictMs
  const beside = twins.find(
    (other) => runsBeside(other) && (known !== undefined || isStandby(other) || isStandby(self)),
  )
  if (beside !== undefined) return { name: beside.description!.name, peer: beside.peer }
  return twins.some(({ peer, status }) => peer === known?.peer && status === 'left')
    ? { ...known!, hasLeft: true }
    : known
}

/** Whether a live node names this one as its partner. */
export const isPartner = ({ peer }: Member, all: readonly Member[]): boolean =>
  all.some((other) => isLive(other) && other.description?.partner?.peer === peer)

/** The live nodes whose partner is gone without a goodbye. */
export const withoutPartner = (all: readonly Member[]): Member[] =>
  all.filter((member) => {
    const { peer, hasLeft = false } = member.description?.partner ?? {}
    const isAccounted = (other: Member): boolean =>
      isLive(other) ? other !== member : other.peer === peer && other.status === 'left'
    return (
      isLive(member) &&
      peer !== undefined &&
      !hasLeft &&
      !all.some((other) => other.feed.entity === member.feed.entity && isAccounted(other))
    )
  })

/**
 * How many servers these are. The nodes of a pair share one vote, whichever of them stands by, and
 * the order of their names breaks a tie.
 */
export function votesOf(alive: readonly Member[]): number {
  const votes = new Map<string, number>()
  for (const { feed, description } of alive) {
    const { name, partner } = description!
    const share =
      partner === undefined
        ? 1
        : 0.5 + (Number(name < partner.name) - Number(name > partner.name)) / 1024
    votes.set(feed.entity, Math.min(1, share + (votes.get(feed.entity) ?? 0)))
  }
  return [...votes.values()].reduce((sum, vote) => sum + vote, 0)
}
