/**
 * Tracks whether a starting node has joined, and whether it has the cluster's values. This file
 * periodically gathers the facts from which `join-verdict.ts` and `completeness.ts` decide that, and
 * syncs again with the neighbours that the node is still waiting for.
 */
import type { Cancel } from '../../basics/abort.ts'
import { every, type Clock } from '../../basics/clock.ts'
import type { JoinStage } from '../../feed/messages.ts'
import type { ConnectivityDiagnosis } from '../../membership/connectivity/diagnosis.ts'
import { handshakeTimeoutMs } from '../../membership/connectivity/seed.ts'
import type { Seeds } from '../../membership/connectivity/seeds.ts'
import type { FailureDetector } from '../../membership/liveness/failure-detector.ts'
import { wanTimeoutRangeMs } from '../../membership/liveness/timeouts.ts'
import { formatMember, type Member } from '../../membership/member.ts'
import type { Memberlist } from '../../membership/memberlist.ts'
import { limits } from '../../network/limits.ts'
import { maxFewNeighbours } from '../../replication/forwarding.ts'
import type { Replica } from '../../replication/replica.ts'
import type { SyncClient } from '../../replication/sync/client.ts'
import type { SyncScheduler } from '../../replication/sync/scheduler.ts'
import type { FarTimeouts, NodeStore } from '../../storage/node-store.ts'
import type { Telemetry } from '../../basics/telemetry.ts'
import { describeLack, nextCompleteness, type Completeness } from './completeness.ts'
import { JoinSources, toJoinSource, type MemberSource } from './join-sources.ts'
import {
  joinStageOf,
  findJoinBlocker,
  mayStillProvideValues,
  type JoinInputs,
  type JoinBlocker,
} from './join-verdict.ts'
import type { Refusals } from './refusals.ts'
import { findUnansweredHost } from './unanswered-hosts.ts'

const pollIntervalMs = 25

/** The minimum interval between repeated syncs with the neighbours that this node waits for. */
const resyncIntervalMs = 200

/**
 * A phrase for each reason why a node has not joined the cluster yet, worded to follow "this node
 * is waiting for".
 */
const blockerPhrases: Readonly<Record<JoinBlocker['reason'], (servers: string) => string>> = {
  values: (servers) => `the shared values of ${servers}`,
  feeds: (servers) => `the states of ${servers}`,
  neighbours: (servers) => `the initial sync of ${servers}`,
  'first-sync': (servers) => `the first sync with ${servers}`,
  'far-server': () => 'a server at another site to reconnect',
  seed: () => 'a configured peer to respond',
  search: () => 'other servers to be discovered',
}

export interface ReadinessDependencies {
  readonly memberlist: Memberlist
  readonly detector: Pick<FailureDetector, 'distanceOf' | 'hasNewLink'>
  readonly replica: Pick<Replica, 'isSwitching'>
  readonly seeds: Pick<
    Seeds,
    'progress' | 'hasOthers' | 'of' | 'membersAt' | 'configured' | 'configuredPeers'
  >
  readonly diagnosis: Pick<ConnectivityDiagnosis, 'failedConnectionCountOf' | 'isInOtherCluster'>
  readonly refusals: Pick<Refusals, 'current' | 'isDiagnosing'>
  readonly syncClient: Pick<SyncClient, 'firstSyncAt' | 'syncedWith'>
  readonly scheduler: Pick<SyncScheduler, 'isSyncing' | 'request' | 'requestNow'>
  readonly store: Pick<
    NodeStore,
    'farTimeouts' | 'hasCompleteState' | 'hasValuesOnlyInMemory' | 'persistJoined'
  >
  readonly clock: Clock
  readonly telemetry: Telemetry
}

export class Readiness {
  readonly #sources: JoinSources
  /** When this node's network came up, on the monotonic clock. Infinite until then. */
  #startedAt = Number.POSITIVE_INFINITY
  /** When this node last repeated its syncs with the neighbours that it is waiting for. */
  #lastResyncAt = Number.NEGATIVE_INFINITY
  /** What this node is still waiting for, or undefined once it has joined. */
  #blocker: JoinBlocker<MemberSource> | undefined = { reason: 'search', sources: [] }
  #completeness: Completeness
  /**
   * The servers that completed a handshake, and whose values this node has stopped waiting for. They
   * are listed here because the memberlist discards them after a while.
   */
  #silentServers: Member[] = []
  /** The entity IDs of the servers that were far when last measured, even if they have left since. */
  readonly #knownFarServers: Set<string>
  readonly #farTimeoutsAtStart: FarTimeouts
  #cancelPolling: Cancel = () => {}

  constructor(private readonly deps: ReadinessDependencies) {
    this.#sources = new JoinSources(deps)
    this.#farTimeoutsAtStart = deps.store.farTimeouts.value
    this.#knownFarServers = new Set(Object.keys(this.#farTimeoutsAtStart))
    this.#completeness = { kind: deps.store.hasCompleteState ? 'complete' : 'unknown' }
  }

  /** Once true, this stays true for the rest of the incarnation. */
  get hasJoined(): boolean {
    return this.#blocker === undefined
  }

  /**
   * Describes what this node still needs in order to join the cluster, worded to follow "is waiting
   * for". Undefined once the node has joined.
   */
  get waitingFor(): string | undefined {
    if (this.#blocker === undefined) return undefined

    const labels = this.#blocker.sources.map(({ member }) => formatMember(member))
    return blockerPhrases[this.#blocker.reason](
      labels.slice(0, 3).join(', ') || 'the other servers',
    )
  }

  /** Whether this node has the cluster's values. */
  get completeness(): Completeness['kind'] {
    return this.#completeness.kind
  }

  /** Why this node is `lacking`, and what to do about it. Undefined in the other states. */
  get lack(): ReturnType<typeof describeLack> | undefined {
    return this.#completeness.kind === 'lacking' ? describeLack(this.#completeness.lack) : undefined
  }

  /** Set while this node does not have the values, and a configured peer refuses it. */
  get refusal(): ReturnType<typeof describeLack> | undefined {
    const { current } = this.deps.refusals
    return this.completeness === 'complete' ? undefined : current && describeLack(current)
  }

  /**
   * Whether this node can serve reads, because it has the newest values that it can currently get.
   * Normally the node must have joined first. The exception is a node that is only waiting for a
   * far server: once that server has had time to connect, the values restored from disk are good
   * enough. A missing far server would otherwise delay the HTTP route that lists shared values.
   */
  get isReadable(): boolean {
    const { store, clock } = this.deps
    if (this.#blocker?.reason !== 'far-server') return this.hasJoined

    const isOverdue = clock.now() >= this.#startedAt + handshakeTimeoutMs
    return store.hasCompleteState && isOverdue && this.#seedProgress() !== 'dialling'
  }

  /**
   * Returns how far this node has got with joining the cluster, as reported in a sync response to
   * `requester`. Data that this node expects from the requester is left out of account, or the two
   * nodes could wait for each other.
   */
  stageFor(requester: string): JoinStage {
    if (!this.hasJoined) return joinStageOf(this.#collectJoinInputs(requester))

    // A lack has no stage of its own, because release 4.0 reads an unknown stage as `joined`.
    // `fetching` would make the requester wait without limit.
    return this.completeness === 'complete' ? 'joined' : 'searching'
  }

  start(): void {
    const { clock } = this.deps
    this.#startedAt = clock.now()
    this.#cancelPolling = every(clock, pollIntervalMs, () => this.#poll())
  }

  stop(): void {
    this.#cancelPolling()
  }

  /** Call this once per heartbeat. */
  tick(): void {
    this.#updateCompleteness()
    this.persist()
  }

  /**
   * Persists two facts for this node's next start:
   *
   * - That the store has a complete copy of the cluster's values.
   * - Which members are far. A node behind NAT cannot dial those members, and would not otherwise
   *   know that it should wait for them to connect. A new link counts only if its server was far
   *   before, because a near server that is saved as far would delay the next start.
   */
  persist(): void {
    const { memberlist, detector, syncClient, store } = this.deps
    if (!this.hasJoined) return
    if (syncClient.firstSyncAt !== undefined && this.completeness === 'complete') {
      store.persistJoined()
    }

    // Round the timeouts coarsely, so that small variations do not cause disk writes.
    const roundingMs = wanTimeoutRangeMs.min
    const timeouts: Record<string, number> = {}
    for (const { feed, health, description } of memberlist.live()) {
      if (!feed.isActive) continue

      const distance = detector.distanceOf(health)
      if (distance.kind === 'near') {
        this.#knownFarServers.delete(feed.entity)
        continue
      }
      if (detector.hasNewLink(health) && !this.#knownFarServers.has(feed.entity)) continue

      // A temporary node never returns with the same entity ID.
      if (description?.isTemporary === false) this.#knownFarServers.add(feed.entity)
      timeouts[feed.entity] = Math.ceil(distance.timeoutMs / roundingMs) * roundingMs
    }
    store.farTimeouts.save(timeouts)
  }

  #poll(): void {
    if (!this.hasJoined) this.#updateBlocker()
    this.#updateCompleteness()
    // A lack can last for days, so leave it to `tick`.
    if (this.hasJoined && this.completeness !== 'unknown') this.#cancelPolling()
  }

  #updateCompleteness(): void {
    if (this.completeness === 'complete') return

    const { syncClient, refusals, store, seeds, memberlist } = this.deps
    if (this.hasJoined) this.#updateSilentServers()
    this.#completeness = nextCompleteness(this.#completeness, {
      hasSyncedWithComplete: syncClient.syncedWith === 'joined',
      hasJoined: this.hasJoined,
      refusal: refusals.current,
      silentServer: this.#silentServers.map(formatMember)[0],
      isFetching: this.hasJoined && this.#isFetching(),
      isDiagnosing: refusals.isDiagnosing,
      unansweredHost: store.hasValuesOnlyInMemory
        ? findUnansweredHost(seeds, memberlist.self.description?.addresses ?? [])
        : undefined,
    })
    if (this.#completeness.kind === 'complete') this.#silentServers = []
  }

  /** Only an answer or a goodbye clears a silent server. Its death does not. */
  #updateSilentServers(): void {
    const isAwaited = (member: Member): boolean =>
      member.isConnected
        ? this.#sources.membersToAwait().includes(member)
        : this.#sources.mayReconnect(member)
    const overdue = this.#unsyncedServers().filter((member) => !isAwaited(member))

    this.#silentServers = [...new Set([...this.#silentServers, ...overdue])].filter(
      (member) => member.status !== 'left' && !this.#sources.hasAnswerFrom(member),
    )
  }

  #isFetching(): boolean {
    const inputs = this.#collectJoinInputs()
    return joinStageOf(inputs) === 'fetching' || inputs.sources.some(mayStillProvideValues)
  }

  #updateBlocker(): void {
    const { clock, telemetry } = this.deps
    const previousBlocker = this.#blocker
    this.#blocker = findJoinBlocker(this.#collectJoinInputs())

    if (this.#blocker === undefined) {
      telemetry.debug(`this node is ready after ${Math.round(clock.now() - this.#startedAt)} ms`)
      return
    }
    if (this.#blocker.reason !== previousBlocker?.reason) {
      telemetry.debug(`this node is waiting for ${this.waitingFor}`)
    }
    this.#resyncWithSources(this.#blocker)
  }

  #resyncWithSources({ reason, sources }: JoinBlocker<MemberSource>): void {
    const { scheduler, clock } = this.deps
    if (reason === 'feeds' || clock.now() < this.#lastResyncAt + resyncIntervalMs) return

    // Syncs normally run one at a time, so that nothing is downloaded twice. Run them in parallel
    // only if all of these hold:
    // 1. This node already has the neighbours' updates, and is only waiting for them to finish
    //    joining, so nothing can be downloaded twice.
    // 2. All of those neighbours are far. A near neighbour may need the WAN link for its own
    //    download.
    // 3. They are few. When a large LAN starts, the load makes all neighbours look far, and each
    //    would send the same feeds of the nodes that this node has not reached yet.
    const members = sources.map(({ member }) => member).filter(({ isConnected }) => isConnected)
    const areAllAcrossWan = members.every(({ health }) => health.timing?.isNear === false)
    const areFew = members.length <= maxFewNeighbours
    const isParallel = reason === 'neighbours' && areAllAcrossWan && areFew
    if (members.length === 0 || (scheduler.isSyncing && !isParallel)) return

    this.#lastResyncAt = clock.now()
    for (const { peer } of members) {
      if (isParallel) scheduler.requestNow('joining', peer)
      else scheduler.request('joining', peer)
    }
  }

  #collectJoinInputs(ignoredPeer?: string): JoinInputs<MemberSource> {
    const { memberlist, replica, syncClient, clock } = this.deps
    const now = clock.now()

    const feeds = memberlist.all().map(({ feed }) => feed)
    const completeEntities = new Set(
      feeds.filter((feed) => feed.isActive && feed.isComplete).map(({ entity }) => entity),
    )
    const toSources = (members: readonly Member[]): MemberSource[] =>
      members
        .filter(({ peer }) => peer !== ignoredPeer)
        .map((member) => toJoinSource(member, completeEntities))
    const reconnecting = this.#unsyncedServers().filter((member) =>
      this.#sources.mayReconnect(member),
    )

    return {
      sources: toSources(this.#sources.membersToAwait()),
      unsyncedSources: toSources(reconnecting),
      syncedWith: syncClient.syncedWith,
      seeds: this.#seedProgress(ignoredPeer),
      isFarServerMissing: Object.entries(this.#farTimeoutsAtStart).some(
        ([entity, timeoutMs]) => now < this.#startedAt + timeoutMs && !completeEntities.has(entity),
      ),
      isApplying: replica.isSwitching,
      isPastDeadline: now >= this.#searchDeadline(),
    }
  }

  /**
   * Returns when this node stops searching for other servers. A restarted node that remembers other
   * servers, and has not synced with any yet, searches for longer. Its network may come up late,
   * and giving up early would present stale values from disk as current.
   */
  #searchDeadline(): number {
    const { seeds, syncClient, store } = this.deps
    const { firstSyncAt } = syncClient
    if (firstSyncAt !== undefined) {
      return Math.max(this.#startedAt, firstSyncAt) + limits.discoveryTimeoutMs
    }

    return (
      this.#startedAt +
      (store.hasCompleteState && seeds.hasOthers ? handshakeTimeoutMs : limits.discoveryTimeoutMs)
    )
  }

  #seedProgress(ignoredPeer?: string): JoinInputs['seeds'] {
    const { seeds, store, clock } = this.deps
    const progress = seeds.progress(ignoredPeer)

    // A node that has restored its values from disk need not wait for all retries of its configured
    // seeds. It still waits briefly, because the network may come up seconds after the node starts.
    const canRelyOnRestoredValues =
      store.hasCompleteState && clock.now() >= this.#startedAt + handshakeTimeoutMs
    return progress === 'retrying' && canRelyOnRestoredValues ? 'tried' : progress
  }

  #unsyncedServers(): Member[] {
    return this.completeness === 'complete' ? [] : this.#sources.unsyncedServers()
  }
}
