/**
 * Decides when this node syncs, and with whom. Anti-entropy fetches what gossip did not deliver,
 * and alone makes every connected cluster converge.
 */
import type { Cancel, Clock } from '../../environment.ts'
import type { FailureDetector } from '../../membership/liveness/failure-detector.ts'
import { clockOffsetOf, type Member } from '../../membership/member.ts'
import type { Memberlist } from '../../membership/memberlist.ts'
import { limits } from '../../network/limits.ts'
import type { Trigger } from '../events.ts'
import { clockJitterMs } from '../lasting/expiry-clock.ts'
import type { SyncClient } from './client.ts'
import { isRoutine, type Descent } from './descent.ts'

/** Regular syncs compare lasting values and clocks, and measure the round trip. */
const heartbeatsPerSync = 5

/** A sync with a near neighbour has stalled if no part has arrived for this time. */
const nearProgressMs = limits.progressMs(undefined)

export interface SchedulerParts {
  readonly memberlist: Memberlist
  readonly detector: Pick<FailureDetector, 'silentMsOf' | 'isAwaited'>
  readonly client: Pick<SyncClient, 'sync'>
  readonly descent: Pick<Descent, 'beginPeriod' | 'oldestPostponed'>
  readonly clock: Clock
}

export class SyncScheduler {
  /** The peers to sync with. */
  readonly #waiting = new Map<string, Trigger>()
  /** When each sync began that is under way. */
  readonly #running = new Map<string, number>()
  #isStopped = false
  #tickCount = 0
  #neighbourTurn = 0
  #cancelDelayed: Cancel = () => {}
  #cancelRetry: Cancel = () => {}

  constructor(private readonly parts: SchedulerParts) {}

  /** Whether responses are outstanding, which can bring missing updates. */
  get isSyncing(): boolean {
    return this.#waiting.size + this.#running.size > 0
  }

  stop(): void {
    this.#isStopped = true
    this.#waiting.clear()
    this.#cancelDelayed()
    this.#cancelRetry()
  }

  /** Syncs with a peer as soon as it has its turn. Without a peer it takes the next neighbour. */
  request(trigger: Trigger, peer: string | undefined = this.#nextNeighbour()): void {
    if (peer === undefined || this.#isStopped) return

    const earlier = this.#waiting.get(peer)
    this.#waiting.set(peer, earlier === undefined ? trigger : mergeTriggers(earlier, trigger))
    this.#beginNext()
  }

  /** Syncs with a peer beside all others, unless a sync with it is under way. */
  requestNow(trigger: Trigger, peer: string): void {
    if (!this.#isStopped && !this.#running.has(peer)) void this.#run(peer, trigger)
  }

  /** Syncs with the next neighbour after half a heartbeat. A later call starts the wait anew. */
  requestSoon(trigger: Trigger): void {
    const { memberlist, clock } = this.parts
    this.#cancelDelayed()
    this.#cancelDelayed = clock.after(memberlist.minHeartbeatMs / 2, () => this.request(trigger))
  }

  /** Views also differ while news is on its way, so a sync follows only if the difference lasts. */
  onView({ peer, isConnected, sync }: Member, view: number): void {
    const { memberlist, clock } = this.parts
    if (!isConnected) return
    if (view === memberlist.view) {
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

    const { memberlist, descent, clock } = this.parts
    descent.beginPeriod()

    // A postponed difference cannot wait until all other neighbours have had their turn.
    for (const peer of new Set([this.#nextNeighbour(), descent.oldestPostponed?.peer])) {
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
    const neighbours = this.parts.memberlist.neighbours().filter(({ status }) => status === 'alive')
    this.#neighbourTurn += 1
    return neighbours[this.#neighbourTurn % neighbours.length]?.peer
  }

  /** One peer is asked at a time, so that a new node gets each feed only once. */
  #beginNext(): void {
    const { clock } = this.parts
    const now = clock.now()
    this.#cancelRetry()

    const waiting = [...this.#waiting]
    const near = waiting.filter(([peer]) => !this.#isFar(peer))
    const far = waiting.filter(([peer]) => this.#isFar(peer))
    for (const [peer, trigger] of [...near, ...far]) {
      if (!this.#mustWait(peer, now)) void this.#run(peer, trigger)
    }

    if (this.#waiting.size > 0) {
      this.#cancelRetry = clock.after(nearProgressMs / 2, () => this.#beginNext())
    }
  }

  #mustWait(peer: string, now: number): boolean {
    if (this.#running.has(peer)) return true

    // A sync on a full link takes many seconds, and a dead member would keep its states meanwhile.
    const { memberlist, detector } = this.parts
    if (this.#isFar(peer) && detector.isAwaited(peer)) return false

    return [...this.#running].some(([other, beganAt]) => {
      const member = memberlist.find(other)
      const link = member?.health.link
      const progressAt = Math.max(beganAt, member?.sync.partAt ?? beganAt)
      // A near peer does not wait long for a far one, which can take minutes.
      if (link === undefined || link.isNear || !this.#isFar(peer)) {
        return now < progressAt + nearProgressMs
      }

      // On a slow link one part takes long, and its bytes show the progress.
      const silentMs = Math.min(now - progressAt, detector.silentMsOf(link))
      return silentMs < limits.progressMs(link.roundTripMs)
    })
  }

  #isFar(peer: string): boolean {
    return this.parts.memberlist.find(peer)?.health.link?.isNear === false
  }

  async #run(peer: string, trigger: Trigger): Promise<void> {
    this.#waiting.delete(peer)
    this.#running.set(peer, this.parts.clock.now())

    // A peer that does not respond is dead, or its next heartbeat leads to another sync.
    await this.parts.client.sync(peer, trigger)
    this.#running.delete(peer)
    this.#beginNext()
  }
}

/**
 * One sync serves both triggers, so it must do what either asks for. A routine sync need not descend
 * the hash tree, and a return does not make the peer ask back. Any other sync does both.
 */
function mergeTriggers(earlier: Trigger, later: Trigger): Trigger {
  const full = [earlier, later].find((trigger) => trigger !== 'return' && !isRoutine(trigger))
  if (full !== undefined) return full
  return isRoutine(earlier) === isRoutine(later) ? earlier : 'lasting values differ'
}
