/** Collects the facts for `join-verdict.ts` while a node starts, and asks for those that it lacks. */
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

/** How often a node that starts checks whether it has joined. */
const pollIntervalMs = 25

/** A neighbour that this node waits for is asked again after this time. */
const resyncIntervalMs = 200

/** Each phrase continues "this node waits for". */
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
  /** When this node was ready to meet others. */
  #startedAt = Number.POSITIVE_INFINITY
  /** When it last asked its neighbours again. */
  #lastResyncAt = Number.NEGATIVE_INFINITY
  /** Undefined once this node has joined. */
  #blocker: JoinBlocker<MemberSource> | undefined = { reason: 'search', sources: [] }
  #cancelPolling: Cancel = () => {}

  constructor(private readonly deps: ReadinessDependencies) {}

  /** Once true it stays true. */
  get hasJoined(): boolean {
    return this.#blocker === undefined
  }

  /** Continues "this node waits for". Undefined once it has joined. */
  get waitingFor(): string | undefined {
    if (this.#blocker === undefined) return undefined

    const labels = this.#blocker.sources.map(({ member }) => formatMember(member))
    return blockerPhrases[this.#blocker.reason](
      labels.slice(0, 3).join(', ') || 'the other servers',
    )
  }

  /**
   * Whether this node has the newest lasting values that it can get for now. Those of its last run
   * suffice once a far server has had the time to connect, and has not.
   */
  get isReadable(): boolean {
    const { store, clock } = this.deps
    if (this.#blocker?.reason !== 'far-server') return this.hasJoined

    const isOverdue = clock.now() >= this.#startedAt + handshakeTimeoutMs
    return store.isRestored && isOverdue && this.#seedProgress([]) !== 'dialling'
  }

  /** What this node tells a neighbour. It expects nothing from that one, or both would wait. */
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
   * Stores for the next run that the disk is complete, and which members are far. Behind NAT it is
   * they who must connect, and nothing shows that they are on their way.
   */
  persist(): void {
    const { memberlist, detector, syncClient, store } = this.deps
    if (!this.hasJoined) return
    if (syncClient.firstSyncAt !== undefined) store.persistJoined()

    // The timeouts are rounded coarsely, so that they are seldom written.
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
      telemetry.debug(`this node waits for ${this.waitingFor}`)
    }
    this.#resyncWithSources(this.#blocker)
  }

  #resyncWithSources({ reason, sources }: JoinBlocker<MemberSource>): void {
    const { scheduler, clock } = this.deps
    if (reason === 'feeds' || clock.now() < this.#lastResyncAt + resyncIntervalMs) return

    // This node has all feeds by now, so far neighbours need not take turns. But it does not compete
    // for the WAN link with a near one that is fetching.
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
   * A restarted node that knows of other servers searches for longer. Its network can come up late,
   * and it would present the values of its last run as current.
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

    // The network can come up seconds after the node, so even restored values wait for a retry.
    const canUseDisk = store.isRestored && clock.now() >= this.#startedAt + handshakeTimeoutMs
    return seeds.isConnecting && !canUseDisk ? 'retrying' : 'tried'
  }

  /** The states of the other members do not arrive, however long this node waits. */
  #reachableMembers(): Member[] {
    const { memberlist, diagnosis, syncClient } = this.deps
    const stalled = diagnosis.stalledMembers()
    // The feed of a run that has stopped comes with the first sync, or never.
    const isLost = (member: Member): boolean =>
      member.health.restartDeadline !== undefined &&
      !isDescribed(member) &&
      syncClient.syncedWith !== 'none'
    // A neighbour whose feed is ignored still sends its lasting values in a sync.
    const canSend = ({ feed, isConnected }: Member): boolean => isConnected || !feed.isIgnored

    return memberlist
      .others()
      .filter((member) => !isDeadOrLeft(member) && !isLost(member))
      .filter((member) => canSend(member) && !stalled.includes(member))
  }
}

/** `known` are the entities whose states this node has. */
function sourceOf(member: Member, completeEntities: ReadonlySet<string>): MemberSource {
  const { feed, sync, status, isConnected, wasElected } = member
  return {
    member,
    link: linkOf(member),
    stage: sync.stage,
    // After a sync that was cut off, this node waits until the member is dead or relayed.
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
