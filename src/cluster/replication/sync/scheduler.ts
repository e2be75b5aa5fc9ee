/**
 * Decides when this node syncs, and with whom. Anti-entropy fetches what gossip did not deliver,
 * and alone makes every connected cluster converge.
 */
import type { Cancel, Clock } from '../../environment.ts'
import type { FailureDetector } from '../../membership/liveness/failure-detector.ts'
import { clockOffsetOf, type Member } from '../../membership/member.ts'
import type { Memberlist } from '../../membership/memberlist.ts'
import { limits } from '../../network/limits.ts'
import type { SyncTrigger } from '../events.ts'
import { clockJitterMs } from '../lasting/expiry-clock.ts'
import type { SyncClient } from './client.ts'
import { isRoutine, type MerkleDiffPolicy } from './merkle-diff-policy.ts'

/** Regular syncs compare lasting values and clocks, and measure the round trip. */
const heartbeatsPerSync = 5

/** A sync with a near neighbour has stalled if no part has arrived for this time. */
const nearStallTimeoutMs = limits.syncStallTimeoutMs(undefined)

export interface SyncSchedulerDependencies {
  readonly memberlist: Memberlist
  readonly detector: Pick<FailureDetector, 'silenceMsOf' | 'isRelaySyncAwaited'>
  readonly syncClient: Pick<SyncClient, 'sync'>
  readonly diffPolicy: Pick<MerkleDiffPolicy, 'beginPeriod' | 'oldestPostponed'>
  readonly clock: Clock
}

export class SyncScheduler {
  /** The peers to sync with. */
  readonly #pendingTriggers = new Map<string, SyncTrigger>()
  /** When each sync began that is under way. */
  readonly #runningSince = new Map<string, number>()
  #isStopped = false
  #tickCount = 0
  #roundRobinIndex = 0
  #cancelDelayed: Cancel = () => {}
  #cancelRetry: Cancel = () => {}

  constructor(private readonly deps: SyncSchedulerDependencies) {}

  /** Whether responses are outstanding, which can bring missing updates. */
  get isSyncing(): boolean {
    return this.#pendingTriggers.size + this.#runningSince.size > 0
  }

  stop(): void {
    this.#isStopped = true
    this.#pendingTriggers.clear()
    this.#cancelDelayed()
    this.#cancelRetry()
  }

  /** Syncs with a peer as soon as it has its turn. Without a peer it takes the next neighbour. */
  request(trigger: SyncTrigger, peer: string | undefined = this.#nextNeighbour()): void {
    if (peer === undefined || this.#isStopped) return

    const earlier = this.#pendingTriggers.get(peer)
    this.#pendingTriggers.set(
      peer,
      earlier === undefined ? trigger : mergeTriggers(earlier, trigger),
    )
    this.#startPendingSyncs()
  }

  /** Syncs with a peer beside all others, unless a sync with it is under way. */
  requestNow(trigger: SyncTrigger, peer: string): void {
    if (!this.#isStopped && !this.#runningSince.has(peer)) void this.#runSync(peer, trigger)
  }

  /** Syncs with the next neighbour after half a heartbeat. A later call starts the wait anew. */
  requestSoon(trigger: SyncTrigger): void {
    const { memberlist, clock } = this.deps
    this.#cancelDelayed()
    this.#cancelDelayed = clock.after(memberlist.minHeartbeatMs / 2, () => this.request(trigger))
  }

  /** Views also differ while news is on its way, so a sync follows only if the difference lasts. */
  onViewDigest({ peer, isConnected, sync }: Member, viewDigest: number): void {
    const { memberlist, clock } = this.deps
    if (!isConnected) return
    if (viewDigest === memberlist.viewDigest) {
      sync.viewDiffersSince = undefined
      return
    }

    const now = clock.now()
    sync.viewDiffersSince ??= now
    if (now < sync.viewDiffersSince + memberlist.minHeartbeatMs / 2) return

    sync.viewDiffersSince = undefined
    this.request('members differ', peer)
  }

  /** Call it once for each heartbeat. */
  tick(): void {
    this.#tickCount += 1
    if (this.#tickCount % heartbeatsPerSync !== 0) return

    const { memberlist, diffPolicy, clock } = this.deps
    diffPolicy.beginPeriod()

    // A postponed difference cannot wait until all other neighbours have had their turn.
    for (const peer of new Set([this.#nextNeighbour(), diffPolicy.oldestPostponed?.peer])) {
      if (peer !== undefined) this.request('periodic', peer)
    }

    // A wrong clock delays expiries, so this node must soon learn when it has been set.
    for (const member of memberlist.neighbours()) {
      if (Math.abs(clockOffsetOf(member, clock)) > clockJitterMs) {
        this.request('clocks differ', member.peer)
      }
    }
  }

  #nextNeighbour(): string | undefined {
    const neighbours = this.deps.memberlist.neighbours().filter(({ status }) => status === 'alive')
    this.#roundRobinIndex += 1
    return neighbours[this.#roundRobinIndex % neighbours.length]?.peer
  }

  /** One peer is asked at a time, so that a new node gets each feed only once. */
  #startPendingSyncs(): void {
    const { clock } = this.deps
    const now = clock.now()
    this.#cancelRetry()

    const pending = [...this.#pendingTriggers]
    const near = pending.filter(([peer]) => !this.#isFar(peer))
    const far = pending.filter(([peer]) => this.#isFar(peer))
    for (const [peer, trigger] of [...near, ...far]) {
      if (!this.#mustWait(peer, now)) void this.#runSync(peer, trigger)
    }

    if (this.#pendingTriggers.size > 0) {
      this.#cancelRetry = clock.after(nearStallTimeoutMs / 2, () => this.#startPendingSyncs())
    }
  }

  #mustWait(peer: string, now: number): boolean {
    if (this.#runningSince.has(peer)) return true

    // A sync on a full link takes many seconds, and a dead member would keep its states meanwhile.
    const { memberlist, detector } = this.deps
    if (this.#isFar(peer) && detector.isRelaySyncAwaited(peer)) return false

    return [...this.#runningSince].some(([otherPeer, startedAt]) => {
      const member = memberlist.find(otherPeer)
      const link = member?.health.link
      const progressAt = Math.max(startedAt, member?.sync.lastPartAt ?? startedAt)
      // A near peer does not wait long for a far one, which can take minutes.
      if (link === undefined || link.isNear || !this.#isFar(peer)) {
        return now < progressAt + nearStallTimeoutMs
      }

      // On a slow link one part takes long, and its bytes show the progress.
      const silentMs = Math.min(now - progressAt, detector.silenceMsOf(link))
      return silentMs < limits.syncStallTimeoutMs(link.roundTripMs)
    })
  }

  #isFar(peer: string): boolean {
    return this.deps.memberlist.find(peer)?.health.link?.isNear === false
  }

  async #runSync(peer: string, trigger: SyncTrigger): Promise<void> {
    this.#pendingTriggers.delete(peer)
    this.#runningSince.set(peer, this.deps.clock.now())

    // A peer that does not respond is dead, or its next heartbeat leads to another sync.
    await this.deps.syncClient.sync(peer, trigger)
    this.#runningSince.delete(peer)
    this.#startPendingSyncs()
  }
}

/**
 * One sync serves both triggers, so it must do what either asks for. A routine sync need not descend
 * the hash tree, and a return does not make the peer ask back. Any other sync does both.
 */
function mergeTriggers(earlier: SyncTrigger, later: SyncTrigger): SyncTrigger {
  const fullTrigger = [earlier, later].find(
    (trigger) => trigger !== 'return' && !isRoutine(trigger),
  )
  if (fullTrigger !== undefined) return fullTrigger
  return isRoutine(earlier) === isRoutine(later) ? earlier : 'lasting values differ'
}
