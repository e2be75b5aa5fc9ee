/**
 * The limit of entries. Each node keeps it by refusing new names of its own, so that no lamp is
 * lost. Others ignore a node only if that fails, because it has a higher limit or is of release
 * 0.2.
 */
import type { Member } from '../membership/member.ts'

/** From this part of the limit on, a server that has its share cannot add names. */
export const fullPart = 0.9
/**
 * Servers below their share still add keys then, and so do both sides of a partition. Either stays
 * below this multiple of the limit.
 */
const overdraft = 2

const totalOf = (members: readonly Member[]): number =>
  members.reduce((sum, { entries }) => sum + entries, 0)

/** Whether all can add names, even if the entries of all these members count. */
export const isFarFromFull = (members: readonly Member[], entriesMax: number): boolean =>
  totalOf(members) < fullPart * entriesMax

/** Those of the live members that cannot add names. */
export function fullMembers(live: readonly Member[], entriesMax: number): Member[] {
  const stored = live.filter(({ isIgnored }) => !isIgnored)
  const room = fullPart * entriesMax
  return totalOf(stored) < room
    ? []
    : stored.filter(({ entries }) => entries >= room / stored.length)
}

/**
 * Whether a member has too many entries to be stored beside those of the others. The largest ones
 * give way.
 */
export function isTooLarge(member: Member, others: readonly Member[], entriesMax: number): boolean {
  const preferred = others.filter(
    ({ isIgnored, status, entries }) =>
      !isIgnored && status !== 'dead' && status !== 'left' && entries <= member.entries,
  )
  return member.entries > entriesMax || member.entries + totalOf(preferred) > overdraft * entriesMax
}

/**
 * Whether this node can set a key that it has no entry of. A lasting key that another node has set
 * is no new name.
 */
export const hasRoom = (
  self: Member,
  live: readonly Member[],
  entriesMax: number,
  isKnownName: boolean,
): boolean =>
  !fullMembers(live, entriesMax).includes(self) || (isKnownName && self.entries < entriesMax)
