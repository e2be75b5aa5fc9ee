/**
 * Decides when a node that starts has joined: when it knows what the others know, or has given them
 * the time that their links need.
 *
 * A complete sync proves that only if the neighbour has joined itself:
 *
 * 1. B and C are new, and start together in a branch. B has the head office as its seed.
 * 2. They find each other within milliseconds, and their sync brings nothing.
 * 3. B's dial and its sync across the WAN link take many seconds.
 *
 * So B waits for its seed, and tells C that it is `fetching`. C asks again until that is over.
 */
import { every, type Cancel, type Clock } from '../environment.ts'
import type { Stage } from '../feed/messages.ts'
import type { Diagnosis } from '../membership/connectivity/diagnosis.ts'
import type { Seeds } from '../membership/connectivity/seeds.ts'
import type { FailureDetector } from '../membership/liveness/failure-detector.ts'
import { isLive } from '../membership/liveness/health.ts'
import { wanTimeoutRangeMs } from '../membership/liveness/timeouts.ts'
import { isDescribed, type Member } from '../membership/member.ts'
import type { Memberlist } from '../membership/memberlist.ts'
import { limits } from '../network/limits.ts'
import type { Replica } from '../replication/replica.ts'
import type { SyncClient } from '../replication/sync/client.ts'
import type { SyncScheduler } from '../replication/sync/scheduler.ts'
import type { NodeStore } from '../storage/node-store.ts'
import type { Telemetry } from '../telemetry.ts'

/** A node that starts looks so often whether it has joined. */
const lookMs = 25

/** A neighbour that this node waits for is asked again after this time. */
const repeatMs = 200

export interface ReadinessParts {
  readonly memberlist: Memberlist
  readonly detector: Pick<FailureDetector, 'distanceOf'>
  readonly replica: Pick<Replica, 'isSwitching'>
  readonly seeds: Pick<Seeds, 'isConnecting' | 'isInFirstDial'>
  readonly diagnosis: Pick<Diagnosis, 'stalled'>
  readonly client: Pick<SyncClient, 'firstSyncAt'>
  readonly scheduler: Pick<SyncScheduler, 'isSyncing' | 'request'>
  readonly store: Pick<NodeStore, 'far' | 'keepFar'>
  readonly clock: Clock
  readonly telemetry: Telemetry
}

export class Readiness {
  readonly #parts: ReadinessParts
  /** When this node was ready to meet others. */
  #startedAt = Number.POSITIVE_INFINITY
  /** When it last asked its neighbours again. */
  #askedAt = Number.NEGATIVE_INFINITY
  #hasJoined = false
  #cancelLooks: Cancel = () => {}

  constructor(parts: ReadinessParts) {
    this.#parts = parts
  }

  /** Once true it stays true. */
  get hasJoined(): boolean {
    return this.#hasJoined
  }

  /** What this node tells a neighbour. It expects nothing from that one, or both would wait. */
  stageFor(asker: string): Stage {
    if (this.#hasJoined) return 'joined'

    const others = this.#possibleSources().filter(({ peer }) => peer !== asker)
    const isFetching =
      this.#awaitsSeed(asker) || others.some((member) => isAhead(member) || isUnasked(member))
    return isFetching ? 'fetching' : 'searching'
  }

  start(): void {
    const { clock } = this.#parts
    this.#startedAt = clock.now()
    this.#cancelLooks = every(clock, lookMs, () => this.#look(clock.now()))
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

  #look(now: number): void {
    const { scheduler, telemetry } = this.#parts
    const sources = this.#possibleSources()
    const hasMetCluster = sources.some(({ sync }) => sync.stage === 'joined')

    const awaited = sources.filter(
      (member) => isAhead(member) || (!hasMetCluster && mayBringValues(member)),
    )
    if (awaited.length > 0) {
      if (scheduler.isSyncing || now < this.#askedAt + repeatMs) return

      this.#askedAt = now
      for (const { peer, isConnected } of awaited) {
        if (isConnected) scheduler.request('joining', peer)
      }
      return
    }

    if (!hasMetCluster && this.#awaitsSeed()) return
    if (!this.#hasAllFeeds(sources, now)) return

    this.#hasJoined = true
    this.#cancelLooks()
    telemetry.debug(`this node is ready after ${Math.round(now - this.#startedAt)} ms`)
  }

  #awaitsSeed(...reached: readonly string[]): boolean {
    const { memberlist, seeds } = this.#parts
    const connected = [memberlist.self, ...memberlist.neighbours()].map(({ peer }) => peer)
    return seeds.isInFirstDial([...connected, ...reached])
  }

  #hasAllFeeds(members: readonly Member[], now: number): boolean {
    const { memberlist, replica, seeds, client, scheduler, store } = this.#parts
    if (replica.isSwitching) return false

    const { firstSyncAt } = client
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
    const awaited = members.filter((member) => {
      if (member.status === 'unheard') return isEarly || member.isConnected
      // The feed of a run that has stopped comes with a sync, or never.
      const isLost = member.health.returnsAt !== undefined && !isDescribed(member)
      return isLive(member) && !(isLost && firstSyncAt !== undefined)
    })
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

/** After a sync that was cut off, this node waits until the member is dead or relayed. */
const isAhead = ({ sync, isConnected, status }: Member): boolean =>
  sync.isAhead && (isConnected || status === 'suspect')

const isUnasked = ({ sync, isConnected }: Member): boolean =>
  isConnected && sync.stage === undefined

const mayBringValues = (member: Member): boolean =>
  isUnasked(member) || (member.isConnected && member.sync.stage === 'fetching')

/** A sync brings the states of a neighbour before its connection is open. */
const isOpening = ({ contact, isConnected, status }: Member): boolean =>
  contact.addresses.length > 0 && !isConnected && status === 'alive'
