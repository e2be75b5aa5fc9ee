/**
 * Tracks which members this node has _caught up with_: it has synced since the member last had a
 * reason to declare this node dead. Only those members vote for a leader:
 *
 * 1. The leader A is cut off. B and C declare A dead, and B records that it has run a job.
 * 2. The partition heals, and a heartbeat of B reaches A. A majority is alive again, but A has not
 *    seen B's record yet, and would run the same job again.
 *
 * Any two majorities share a member. So after syncs with a majority, A has each write that reached a
 * majority before, and need not wait for a slow member.
 */
import type { Member } from '../member.ts'
import type { Health } from './health.ts'

/** Records that a member may have declared this node dead before `now`. */
export function requireCatchUp(health: Health, now: number): void {
  health.catchUpDueSince = now
}

/**
 * Records a completed sync with a neighbour. The sync also covers the members that the neighbour
 * relays, if it has left none of their updates missing.
 */
export function recordCatchUp(neighbour: Health, members: readonly Member[]): void {
  for (const { health, feed } of members) {
    const { catchUpDueSince } = health
    if (catchUpDueSince === undefined || neighbour.lastSyncStartedAt < catchUpDueSince) continue

    const hasAllUpdates = feed.isComplete || feed.isIgnored
    const isCovered = health === neighbour || (relayOf(health) === neighbour && hasAllUpdates)
    if (isCovered) health.catchUpDueSince = undefined
  }
}

/** Returns a neighbour with which a sync is due: a live member itself, or its relay. */
export function findNeighbourToCatchUpWith(members: readonly Health[]): Health | undefined {
  return members
    .filter(({ status, catchUpDueSince }) => status === 'alive' && catchUpDueSince !== undefined)
    .map((health) => relayOf(health) ?? health)
    .find(({ isConnected }) => isConnected)
}

const relayOf = ({ path }: Health): Health | undefined =>
  path.kind === 'relayed' ? path.relay : undefined
