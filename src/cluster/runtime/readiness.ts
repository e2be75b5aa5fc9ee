/**
 * Tracks whether a starting node has joined the cluster. It polls the inputs for `join-verdict.ts`,
 * and syncs again with the neighbours that the node is waiting for.
 */
import { every, type Cancel, type Clock } from '../environment.ts'
import type { JoinStage } from '../feed/messages.ts'
import type { ConnectivityDiagnosis } from '../membership/connectivity/diagnosis.ts'
import { handshakeTimeoutMs, type Seeds } from '../membership/connectivity/seeds.ts'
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

/** How often a starting node checks whether it has joined the cluster. */
const pollIntervalMs = 25

/**
 * The minimum interval between repeated syncs with the neighbours that a joining node is waiting
 * for.
 */
const resyncIntervalMs = 200

/** The description of each join blocker, worded to follow "this node is waiting for". */
const blockerPhrases: Readonly<Record<JoinBlocker['reason'], (servers: string) => string>> = {
  values: (servers) => `the shared values of ${servers}`,
  feeds: (servers) => `the states of ${servers}`,
  neighbours: (servers) => `the initial sync of ${servers}`,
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
  readonly seeds: Pick<Seeds, 'all' | 'isConnecting' | 'isInFirstDial'>
  readonly diagnosis: Pick<ConnectivityDiagnosis, 'stalledMembers'>
  readonly syncClient: Pick<SyncClient, 'firstSyncAt' | 'syncedWith'>
  readonly scheduler: Pick<SyncScheduler, 'isSyncing' | 'request' | 'requestNow'>
  readonly store: Pick<
    NodeStore,
    'farTimeouts' | 'persistFarTimeouts' | 'isRestored' | 'persistJoined'
  >
  readonly clock: Clock
  readonly telemetry: Telemetry
}

export class Readiness {
  /** When this node's network had started, so that it could connect to other nodes. */
  #startedAt = Number.POSITIVE_INFINITY
  /** When this node last repeated its syncs with the neighbours that it is waiting for. */
  #lastResyncAt = Number.NEGATIVE_INFINITY
  /** What this node is still waiting for, or undefined once it has joined. */
  #blocker: JoinBlocker<MemberSource> | undefined = { reason: 'search', sources: [] }
  #cancelPolling: Cancel = () => {}

  constructor(private readonly deps: ReadinessDependencies) {}

  /** Whether this node has joined the cluster. Once true, it stays true for this incarnation. */
  get hasJoined(): boolean {
    return this.#blocker === undefined
  }

  /**
   * Describes what this node is waiting for, worded to follow "is waiting for". Undefined once
   * it has joined.
   */
  get waitingFor(): string | undefined {
    if (this.#blocker === undefined) return undefined

    const labels = this.#blocker.sources.map(({ member }) => formatMember(member))
    return blockerPhrases[this.#blocker.reason](
      labels.slice(0, 3).join(', ') || 'the other servers',
    )
  }

  /**
   * Whether this node has the newest lasting values that it can currently get. That can be before
   * it has joined: the values restored from disk are good enough once a missing far (WAN) server
   * has had time to connect.
   */
  get isReadable(): boolean {
    const { store, clock } = this.deps
    if (this.#blocker?.reason !== 'far-server') return this.hasJoined

    const isOverdue = clock.now() >= this.#startedAt + handshakeTimeoutMs
    return store.isRestored && isOverdue && this.#seedProgress([]) !== 'dialling'
  }

  /**
   * Returns the join stage to report to a neighbour. That neighbour is ignored as a source, because
   * the two nodes could otherwise wait for each other.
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

  /**
   * Persists what the next incarnation needs for joining: that the store is complete, and which
   * members are far (WAN). Behind NAT, a node must wait for those members to connect to it, and has
   * no other way of knowing that they will.
   */
  persist(): void {
    const { memberlist, detector, syncClient, store } = this.deps
    if (!this.hasJoined) return
    if (syncClient.firstSyncAt !== undefined) store.persistJoined()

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

    // This node has all feeds by now, so it can sync with far neighbours in parallel without
    // downloading anything twice. If it also waits for a near neighbour, the syncs take turns, so
    // as not to compete with that neighbour for the WAN link.
    const members = sources.map(({ member }) => member).filter(({ isConnected }) => isConnected)
    const areFar = members.every(({ health }) => health.link?.isNear === false)
    const isParallel = reason === 'neighbours' && areFar
    if (members.length === 0 || (scheduler.isSyncing && !isParallel)) return

    this.#lastResyncAt = clock.now()
    for (const { peer } of members) {
      if (isParallel) scheduler.requestNow('joining', peer)
      else scheduler.request('joining', peer)
    }
  }

  #collectJoinInputs(...ignoredPeers: readonly string[]): JoinInputs<MemberSource> {
    const { memberlist, replica, syncClient, scheduler, store, clock } = this.deps
    const now = clock.now()

    const feeds = memberlist.all().map(({ feed }) => feed)
    const completeEntities = new Set(
      feeds.filter((feed) => feed.isActive && feed.isComplete).map(({ entity }) => entity),
    )
    const members = this.#reachableMembers().filter(({ peer }) => !ignoredPeers.includes(peer))

    return {
      sources: members.map((member) => sourceOf(member, completeEntities)),
      syncedWith: syncClient.syncedWith,
      seeds: this.#seedProgress(ignoredPeers),
      isFarServerMissing: Object.entries(store.farTimeouts).some(
        ([entity, timeoutMs]) => now < this.#startedAt + timeoutMs && !completeEntities.has(entity),
      ),
      isSyncing: scheduler.isSyncing,
      isApplying: replica.isSwitching,
      isPastDeadline: now >= this.#searchDeadline(),
    }
  }

  /**
   * Returns when this node stops searching for other servers. A restarted node that knows of other
   * servers searches for longer, because its network may come up late, and it would otherwise
   * present stale values from disk as current.
   */
  #searchDeadline(): number {
    const { memberlist, seeds, syncClient, store } = this.deps
    const { firstSyncAt } = syncClient
    if (firstSyncAt !== undefined) {
      return Math.max(this.#startedAt, firstSyncAt) + limits.discoveryTimeoutMs
    }

    const knowsOthers = seeds.all.some(({ peer }) => peer !== memberlist.self.peer)
    return (
      this.#startedAt +
      (store.isRestored && knowsOthers ? handshakeTimeoutMs : limits.discoveryTimeoutMs)
    )
  }

  #seedProgress(ignoredPeers: readonly string[]): JoinInputs['seeds'] {
    const { memberlist, seeds, store, clock } = this.deps
    const connected = [memberlist.self, ...memberlist.neighbours()].map(({ peer }) => peer)
    if (seeds.isInFirstDial([...connected, ...ignoredPeers])) return 'dialling'

    // Even a node with restored values waits for a retry at first, because the network may come up
    // seconds after the node.
    const canUseDisk = store.isRestored && clock.now() >= this.#startedAt + handshakeTimeoutMs
    return seeds.isConnecting && !canUseDisk ? 'retrying' : 'tried'
  }

  /**
   * Returns the members that are worth waiting for. Dead, departed, stalled and unconnected ignored
   * members are excluded, because their states will not arrive.
   */
  #reachableMembers(): Member[] {
    const { memberlist, diagnosis, syncClient } = this.deps
    const stalled = diagnosis.stalledMembers()
    // The feed of a member that has stopped for a restart arrives with the first sync, or not at
    // all.
    const isLost = (member: Member): boolean =>
      member.health.restartDeadline !== undefined &&
      !isDescribed(member) &&
      syncClient.syncedWith !== 'none'
    // A connected member still sends its lasting values in a sync, even if its feed is ignored.
    const canSend = ({ feed, isConnected }: Member): boolean => isConnected || !feed.isIgnored

    return memberlist
      .others()
      .filter((member) => !isDeadOrLeft(member) && !isLost(member))
      .filter((member) => canSend(member) && !stalled.includes(member))
  }
}

/**
 * Describes a member as an input for the join decision. `completeEntities` are the entities for
 * which this node has a complete, active feed.
 */
function sourceOf(member: Member, completeEntities: ReadonlySet<string>): MemberSource {
  const { feed, sync, status, isConnected, wasElected } = member
  return {
    member,
    link: linkOf(member),
    stage: sync.stage,
    // After an interrupted sync, keep waiting while the member is connected or suspect. Give up
    // once it is dead, or reachable only through a relay.
    isAhead: sync.isAhead && (isConnected || status === 'suspect'),
    isFeedMissing:
      !feed.isIgnored && !completeEntities.has(feed.entity) && !(wasElected && feed.isComplete),
  }
}

function linkOf({ isConnected, status, contact }: Member): JoinSource['link'] {
  if (isConnected) return 'connected'
  if (status === 'unheard') return 'found'
  return status === 'alive' && contact.addresses.length > 0 ? 'opening' : 'relayed'
}
