/**
 * Tracks whether a starting node has joined. This file periodically gathers the facts from which
 * `join-verdict.ts` decides that, and syncs again with the neighbours that the node is still
 * waiting for.
 */
import { every, type Cancel, type Clock } from '../environment.ts'
import type { JoinStage } from '../feed/messages.ts'
import type { ConnectivityDiagnosis } from '../membership/connectivity/diagnosis.ts'
import { handshakeTimeoutMs, type Seed } from '../membership/connectivity/seed.ts'
import type { Seeds } from '../membership/connectivity/seeds.ts'
import type { FailureDetector } from '../membership/liveness/failure-detector.ts'
import { isDeadOrLeft } from '../membership/liveness/health.ts'
import { wanTimeoutRangeMs } from '../membership/liveness/timeouts.ts'
import { isDescribed, formatMember, type Member } from '../membership/member.ts'
import type { Memberlist } from '../membership/memberlist.ts'
import { limits } from '../network/limits.ts'
import type { Replica } from '../replication/replica.ts'
import type { SyncClient } from '../replication/sync/client.ts'
import type { SyncScheduler } from '../replication/sync/scheduler.ts'
import type { NodeStore } from '../storage/node-store.ts'
import type { Telemetry } from '../telemetry.ts'
import {
  joinStageOf,
  findJoinBlocker,
  type JoinInputs,
  type JoinSource,
  type JoinBlocker,
} from './join-verdict.ts'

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

interface MemberSource extends JoinSource {
  readonly member: Member
}

export interface ReadinessDependencies {
  readonly memberlist: Memberlist
  readonly detector: Pick<FailureDetector, 'distanceOf'>
  readonly replica: Pick<Replica, 'isSwitching'>
  readonly seeds: Pick<Seeds, 'progress' | 'hasOthers' | 'of' | 'membersAt'>
  readonly diagnosis: Pick<ConnectivityDiagnosis, 'failedConnectionCountOf' | 'isInOtherCluster'>
  readonly syncClient: Pick<SyncClient, 'firstSyncAt' | 'syncedWith'>
  readonly scheduler: Pick<SyncScheduler, 'isSyncing' | 'request' | 'requestNow'>
  readonly store: Pick<
    NodeStore,
    'farTimeouts' | 'persistFarTimeouts' | 'hasCompleteState' | 'persistJoined'
  >
  readonly clock: Clock
  readonly telemetry: Telemetry
}

export class Readiness {
  /** When this node's network came up, on the monotonic clock. Infinite until then. */
  #startedAt = Number.POSITIVE_INFINITY
  /** When this node last repeated its syncs with the neighbours that it is waiting for. */
  #lastResyncAt = Number.NEGATIVE_INFINITY
  /** What this node is still waiting for, or undefined once it has joined. */
  #blocker: JoinBlocker<MemberSource> | undefined = { reason: 'search', sources: [] }
  /** A server whose values this node was still without when it joined. */
  #givenUpOn: Member | undefined
  #cancelPolling: Cancel = () => {}

  constructor(private readonly deps: ReadinessDependencies) {}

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

  /**
   * Names the server whose values this node lacks although it has joined, because it gave up waiting
   * for them. Undefined again once a sync has brought the cluster's values.
   */
  get lacksValuesOf(): string | undefined {
    return this.#givenUpOn === undefined ? undefined : formatMember(this.#givenUpOn)
  }

  /**
   * Whether this node can serve reads, because it has the newest values that it can currently get.
   * Normally the node must have joined first. The exception is a node that is only waiting for a
   * far server: once that server has had time to connect, the values restored from disk are good
   * enough.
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
    return this.hasJoined ? 'joined' : joinStageOf(this.#collectJoinInputs(requester))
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
    const member = this.#givenUpOn
    if (member !== undefined && !this.#mayLackValuesOf(member)) this.#givenUpOn = undefined
    this.persist()
  }

  /**
   * Persists two facts for this node's next start:
   *
   * - That the store has a complete copy of the cluster's values.
   * - Which members are far. A node behind NAT cannot dial those members, and would not otherwise
   *   know that it should wait for them to connect.
   */
  persist(): void {
    const { memberlist, detector, syncClient, store } = this.deps
    if (!this.hasJoined) return
    if (syncClient.firstSyncAt !== undefined && this.#givenUpOn === undefined) store.persistJoined()

    // Round the timeouts coarsely, so that small variations do not cause disk writes.
    const roundingMs = wanTimeoutRangeMs.min
    const timeouts: Record<string, number> = {}
    for (const { feed, health } of memberlist.live()) {
      const distance = detector.distanceOf(health)
      if (!feed.isActive || distance.kind === 'near') continue
      timeouts[feed.entity] = Math.ceil(distance.timeoutMs / roundingMs) * roundingMs
    }
    store.persistFarTimeouts(timeouts)
  }

  #poll(): void {
    const { clock, telemetry } = this.deps
    const previousBlocker = this.#blocker
    this.#blocker = findJoinBlocker(this.#collectJoinInputs())

    if (this.#blocker === undefined) {
      this.#cancelPolling()
      this.#givenUpOn = this.#unsyncedServers()[0]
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
    // only if both of these hold:
    // 1. This node already has the neighbours' updates, and is only waiting for them to finish
    //    joining, so nothing can be downloaded twice.
    // 2. All of those neighbours are far. A near neighbour may need the WAN link for its own
    //    download.
    const members = sources.map(({ member }) => member).filter(({ isConnected }) => isConnected)
    const areAllAcrossWan = members.every(({ health }) => health.timing?.isNear === false)
    const isParallel = reason === 'neighbours' && areAllAcrossWan
    if (members.length === 0 || (scheduler.isSyncing && !isParallel)) return

    this.#lastResyncAt = clock.now()
    for (const { peer } of members) {
      if (isParallel) scheduler.requestNow('joining', peer)
      else scheduler.request('joining', peer)
    }
  }

  #collectJoinInputs(ignoredPeer?: string): JoinInputs<MemberSource> {
    const { memberlist, replica, syncClient, scheduler, store, clock } = this.deps
    const now = clock.now()

    const feeds = memberlist.all().map(({ feed }) => feed)
    const completeEntities = new Set(
      feeds.filter((feed) => feed.isActive && feed.isComplete).map(({ entity }) => entity),
    )
    const toSources = (members: readonly Member[]): MemberSource[] =>
      members
        .filter(({ peer }) => peer !== ignoredPeer)
        .map((member) => toJoinSource(member, completeEntities))
    const isWorthAwaiting = ({ isConnected, contact }: Member): boolean =>
      !isConnected && now < contact.firstHandshakeAt! + limits.stepTimeoutMs

    return {
      sources: toSources(this.#membersToAwait()),
      unsyncedSources: toSources(this.#unsyncedServers().filter(isWorthAwaiting)),
      syncedWith: syncClient.syncedWith,
      seeds: this.#seedProgress(ignoredPeer),
      isFarServerMissing: Object.entries(store.farTimeouts).some(
        ([entity, timeoutMs]) => now < this.#startedAt + timeoutMs && !completeEntities.has(entity),
      ),
      isSyncing: scheduler.isSyncing,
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

  /**
   * Returns the servers that this node has found and completed a handshake with, but whose values it
   * may still lack. A member that only dialled in is left out, because it may be a script.
   */
  #unsyncedServers(): Member[] {
    const { memberlist, seeds, diagnosis } = this.deps
    const hasExited = (member: Member): boolean =>
      seeds.of(member).some(({ phase }) => phase === 'refused')
    // A node that has never carried a message may belong to another cluster, or be a script too.
    const isServer = (member: Member): boolean =>
      member.health.timing !== undefined ||
      !(hasExited(member) || diagnosis.isInOtherCluster(member))

    return memberlist
      .others()
      .filter(
        ({ contact }) => contact.firstHandshakeAt !== undefined && contact.addresses.length > 0,
      )
      .filter((member) => this.#mayLackValuesOf(member) && isServer(member))
      .filter((member) => !this.#hasSuccessor(member))
  }

  /**
   * Whether another node is connected at all addresses of this member, which has therefore
   * restarted. Before the member's description has arrived, nothing else shows that.
   */
  #hasSuccessor(member: Member): boolean {
    const { memberlist, seeds } = this.deps
    const leadsToNeighbour = (seed: Seed): boolean => {
      const candidates = [memberlist.find(seed.peer ?? ''), ...seeds.membersAt(seed)]
      return seed.phase === 'reached' && candidates.some((other) => other?.isConnected === true)
    }
    const ownSeeds = seeds.of(member)
    return !member.isConnected && ownSeeds.length > 0 && ownSeeds.every(leadsToNeighbour)
  }

  #mayLackValuesOf(member: Member): boolean {
    const { status, sync, feed } = member
    const { memberlist, store, syncClient } = this.deps
    // The member's states can also arrive through a neighbour, or early in an interrupted sync. The
    // lasting values come later in a sync, and any neighbour may be the one to send them.
    const areValuesDue = memberlist.others().some((other) => other.sync.mayHaveNewLastingValues)
    const hasFeed = isDescribed(member) && feed.isComplete
    const hasArrived = sync.stage !== undefined || (hasFeed && !areValuesDue)
    if (status === 'left' || hasArrived) return false
    return !store.hasCompleteState && syncClient.syncedWith !== 'joined'
  }

  /**
   * Returns the members that a joining node should wait for. Members whose states will not arrive
   * are left out, for example if they are dead, have left, have failed to sync on two connections in a
   * row, or exceed the entry limit and are not connected.
   */
  #membersToAwait(): Member[] {
    const { memberlist, diagnosis, syncClient } = this.deps
    // Do not wait for a member that is down for a planned restart, if a sync has completed and this
    // node still lacks the member's description. The member cannot send its own data, so if that
    // sync did not deliver the data, nothing will.
    const isRestartingWithoutFeed = (member: Member): boolean =>
      member.health.restartDeadline !== undefined &&
      !isDescribed(member) &&
      syncClient.syncedWith !== 'none'
    // This node ignores the updates of a member that exceeds the entry limit. Such a member is
    // worth waiting for only if it is connected, because a sync can then still fetch the values
    // that it stores on behalf of the cluster.
    const canProvideData = ({ feed, isConnected }: Member): boolean =>
      isConnected || !feed.isIgnored

    return memberlist
      .others()
      .filter((member) => !isDeadOrLeft(member) && !isRestartingWithoutFeed(member))
      .filter((member) => canProvideData(member) && diagnosis.failedConnectionCountOf(member) < 2)
  }
}

/** `completeEntities` are the entity IDs whose active feed is complete on this node. */
function toJoinSource(member: Member, completeEntities: ReadonlySet<string>): MemberSource {
  const { feed, sync, status, isConnected, wasElected } = member
  // An ignored feed never counts as missing, so nothing else would make this node wait for the
  // lasting values of its author. Assume that there are some until a sync has completed.
  const mayBeAhead = sync.mayHaveNewLastingValues || (feed.isIgnored && sync.stage === undefined)
  const hasFeedArrived = completeEntities.has(feed.entity) || (wasElected && feed.isComplete)
  return {
    member,
    reach: reachOf(member),
    stage: sync.stage,
    // An interrupted sync may have fetched only some of the member's values. Keep waiting for the
    // rest while the member is connected, or merely suspect. Give up once the member is dead, or
    // reachable only through a relay.
    isAhead: mayBeAhead && (isConnected || status === 'suspect'),
    isFeedMissing: !feed.isIgnored && !hasFeedArrived,
  }
}

function reachOf({ isConnected, status, contact }: Member): JoinSource['reach'] {
  if (isConnected) return 'connected'
  if (status === 'unheard') return 'found'
  return status === 'alive' && contact.addresses.length > 0 ? 'opening' : 'relayed'
}
