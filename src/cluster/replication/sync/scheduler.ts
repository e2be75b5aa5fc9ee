/**
 * Decides when this node syncs, and with which peer. Syncs (anti-entropy) fetch whatever gossip did
 * not deliver, and are sufficient on their own to make a connected cluster converge.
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

/**
 * A periodic sync runs once in this many heartbeats. It compares the two nodes' data and clocks,
 * and measures the round-trip time.
 */
const heartbeatsPerSync = 5

/**
 * A sync with a near (LAN) neighbour is considered stalled when no response part has arrived for
 * this long.
 */
const nearStallTimeoutMs = limits.syncStallTimeoutMs(undefined)

export interface SyncSchedulerDependencies {
  readonly memberlist: Memberlist
  readonly detector: Pick<FailureDetector, 'silenceMsOf' | 'isRelaySyncAwaited'>
  readonly syncClient: Pick<SyncClient, 'sync'>
  readonly diffPolicy: Pick<MerkleDiffPolicy, 'beginPeriod' | 'oldestPostponed'>
  readonly clock: Clock
}

export class SyncScheduler {
  /** The peers that are waiting for a sync, each with the reason for it. */
  readonly #pendingTriggers = new Map<string, SyncTrigger>()
  /** The start time of each running sync, by peer. */
  readonly #runningSince = new Map<string, number>()
  #isStopped = false
  #tickCount = 0
  #roundRobinIndex = 0
  #cancelDelayedRequest: Cancel = () => {}
  #cancelRetry: Cancel = () => {}

  constructor(private readonly deps: SyncSchedulerDependencies) {}

  /** Whether any sync is running or queued, so that missing updates may still arrive. */
  get isSyncing(): boolean {
    return this.#pendingTriggers.size + this.#runningSince.size > 0
  }

  stop(): void {
    this.#isStopped = true
    this.#pendingTriggers.clear()
    this.#cancelDelayedRequest()
    this.#cancelRetry()
  }

  /** Queues a sync with a peer, by default with the next neighbour in round-robin order. */
  request(trigger: SyncTrigger, peer: string | undefined = this.#nextNeighbour()): void {
    if (peer === undefined || this.#isStopped) return

    const earlier = this.#pendingTriggers.get(peer)
    this.#pendingTriggers.set(
      peer,
      earlier === undefined ? trigger : mergeTriggers(earlier, trigger),
    )
    this.#startPendingSyncs()
  }

  /**
   * Starts a sync immediately, in parallel with any others, unless one with this peer is already
   * running.
   */
  requestNow(trigger: SyncTrigger, peer: string): void {
    if (!this.#isStopped && !this.#runningSince.has(peer)) void this.#runSync(peer, trigger)
  }

  /**
   * Requests a sync with the next neighbour after half a heartbeat. Another call restarts the
   * delay.
   */
  requestSoon(trigger: SyncTrigger): void {
    const { memberlist, clock } = this.deps
    this.#cancelDelayedRequest()
    this.#cancelDelayedRequest = clock.after(memberlist.minHeartbeatMs / 2, () =>
      this.request(trigger),
    )
  }

  /**
   * Handles a neighbour's hash of the members that it considers live, and requests a sync if it
   * keeps differing from this node's. A brief difference is normal while a membership change
   * spreads.
   */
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

  /** Requests the periodic syncs when they are due. Call it once per heartbeat. */
  tick(): void {
    this.#tickCount += 1
    if (this.#tickCount % heartbeatsPerSync !== 0) return

    const { memberlist, diffPolicy, clock } = this.deps
    diffPolicy.beginPeriod()

    // Sync with the next neighbour in round-robin order. Also revisit the neighbour with the oldest
    // unresolved checksum difference, because waiting for its turn would take too long.
    for (const peer of new Set([this.#nextNeighbour(), diffPolicy.oldestPostponed?.peer])) {
      if (peer !== undefined) this.request('periodic', peer)
    }

    // Sync in every period with a neighbour whose clock is off. A wrong clock delays the expiry of
    // values, so this node must notice quickly when it is corrected.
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

  /**
   * Starts the queued syncs that need not wait, LAN peers first. Syncs normally run one at a time,
   * so that a new node does not download the same data from several neighbours.
   */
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

    // Before the failure detector declares a member behind a relay dead, it waits for a sync with
    // the relay. Let that sync skip the queue. Another sync on a saturated link can take many
    // seconds, and the dead member's states would stay visible meanwhile.
    const { memberlist, detector } = this.deps
    if (this.#isFar(peer) && detector.isRelaySyncAwaited(peer)) return false

    return [...this.#runningSince].some(([otherPeer, startedAt]) => {
      const member = memberlist.find(otherPeer)
      const link = member?.health.link
      const progressAt = Math.max(startedAt, member?.sync.lastPartAt ?? startedAt)
      // A queued sync waits for a running one until that one stalls. Use the short stall timeout
      // unless both peers are far (WAN). A LAN peer must not wait long for a WAN sync, which can
      // take minutes.
      if (link === undefined || link.isNear || !this.#isFar(peer)) {
        return now < progressAt + nearStallTimeoutMs
      }

      // On a slow link, one chunk of a response takes a long time, so any received bytes count as
      // progress.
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

    // A failed sync is not retried here. Either the peer is dead, or its next heartbeat triggers
    // another sync.
    await this.deps.syncClient.sync(peer, trigger)
    this.#runningSince.delete(peer)
    this.#startPendingSyncs()
  }
}

/**
 * Combines two queued sync requests for the same peer into one that does the work of both. A
 * routine (background) sync may skip the Merkle diff, and a `return` sync does not make the peer
 * sync back. Any other trigger causes both the diff and the sync back.
 */
function mergeTriggers(earlier: SyncTrigger, later: SyncTrigger): SyncTrigger {
  const fullTrigger = [earlier, later].find(
    (trigger) => trigger !== 'return' && !isRoutine(trigger),
  )
  if (fullTrigger !== undefined) return fullTrigger
  return isRoutine(earlier) === isRoutine(later) ? earlier : 'lasting values differ'
}
