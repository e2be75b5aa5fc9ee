/**
 * Decides when a node that starts has joined: when it knows what the others know, or has given them
 * the time that their links need.
 */
import { every, type Cancel, type Clock } from '../environment.ts'
import type { Diagnosis } from '../membership/connectivity/diagnosis.ts'
import type { Seeds } from '../membership/connectivity/seeds.ts'
import type { FailureDetector } from '../membership/liveness/failure-detector.ts'
import { isLive } from '../membership/liveness/health.ts'
import { wanTimeoutRangeMs } from '../membership/liveness/timeouts.ts'
import type { Member } from '../membership/member.ts'
import type { Memberlist } from '../membership/memberlist.ts'
import { limits } from '../network/limits.ts'
import type { Replica } from '../replication/replica.ts'
import type { SyncClient } from '../replication/sync/client.ts'
import type { SyncScheduler } from '../replication/sync/scheduler.ts'
import type { NodeStore } from '../storage/node-store.ts'

/** A node that starts looks so often whether it has joined. */
const lookMs = 25

export interface ReadinessParts {
  readonly memberlist: Memberlist
  readonly detector: Pick<FailureDetector, 'distanceOf'>
  readonly replica: Pick<Replica, 'isSwitching'>
  readonly seeds: Pick<Seeds, 'isConnecting'>
  readonly diagnosis: Pick<Diagnosis, 'stalled'>
  readonly client: Pick<SyncClient, 'firstSyncAt'>
  readonly scheduler: Pick<SyncScheduler, 'isSyncing'>
  readonly store: Pick<NodeStore, 'far' | 'keepFar'>
  readonly clock: Clock
}

export class Readiness {
  readonly #parts: ReadinessParts
  /** When this node was ready to meet others. */
  #startedAt = Number.POSITIVE_INFINITY
  #hasJoined = false
  #cancelLooks: Cancel = () => {}

  constructor(parts: ReadinessParts) {
    this.#parts = parts
  }

  /** Once true it stays true. */
  get hasJoined(): boolean {
    return this.#hasJoined
  }

  start(): void {
    const { clock } = this.#parts
    this.#startedAt = clock.now()
    this.#cancelLooks = every(clock, lookMs, () => {
      this.#hasJoined = this.#hasCaughtUp(clock.now())
      if (this.#hasJoined) this.#cancelLooks()
    })
  }

  stop(): void {
    this.#cancelLooks()
  }

  /**
   * Stores the far members for the next run. Behind NAT it is they who must connect, and nothing
   * shows that they are on their way.
   */
  keepFar(): void {
    const { memberlist, detector, store } = this.#parts
    if (!this.hasJoined) return

    // The timeouts are rounded coarsely, so that they are seldom written.
    const stepMs = wanTimeoutRangeMs.min
    const timeouts: Record<string, number> = {}
    for (const { feed, health } of memberlist.live()) {
      const distance = detector.distanceOf(health)
      if (!feed.isActive || distance.kind === 'near') continue
      timeouts[feed.entity] = Math.ceil(distance.timeoutMs / stepMs) * stepMs
    }
    store.keepFar(timeouts)
  }

  #hasCaughtUp(now: number): boolean {
    const { memberlist, replica, seeds, client, scheduler, store } = this.#parts
    if (replica.isSwitching) return false

    const { firstSyncAt } = client
    const members = this.#possibleSources()
    const feeds = memberlist.all().map(({ feed }) => feed)
    const known = new Set(
      feeds.filter((feed) => feed.isActive && feed.isComplete).map(({ entity }) => entity),
    )

    const awaitsFarServer = Object.entries(store.far).some(
      ([entity, timeoutMs]) => now < this.#startedAt + timeoutMs && !known.has(entity),
    )
    if (awaitsFarServer) return false

    const isMeeting = seeds.isConnecting || members.some(({ isConnected }) => isConnected)
    if (firstSyncAt === undefined && isMeeting) return false

    // At first this node also waits for members that discovery found, or that others passed on.
    // Later these have stopped, or cannot be reached.
    const isEarly = now < Math.max(this.#startedAt, firstSyncAt ?? 0) + limits.aloneMs
    const awaited = members.filter((member) =>
      member.status === 'unheard' ? isEarly || member.isConnected : isLive(member),
    )
    const isUnsettled = awaited.length === 0 || scheduler.isSyncing || awaited.some(isOpening)
    if (isEarly && isUnsettled) return false

    return awaited.every(
      ({ feed, wasElected }) => known.has(feed.entity) || (wasElected && feed.isComplete),
    )
  }

  /** The states of an ignored or a stalled member do not arrive, however long this node waits. */
  #possibleSources(): Member[] {
    const { memberlist, diagnosis } = this.#parts
    const stalled = diagnosis.stalled()
    return memberlist
      .others()
      .filter((member) => !member.feed.isIgnored && !stalled.includes(member))
  }
}

/** A sync brings the states of a neighbour before its connection is open. */
const isOpening = ({ contact, isConnected, status }: Member): boolean =>
  contact.addresses.length > 0 && !isConnected && status === 'alive'
