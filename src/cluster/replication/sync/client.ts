/**
 * The asking side of a sync. It sends its version vector and the checksums of its lasting values to
 * a neighbour. The response has all that is missing, and evidence that the authors are alive.
 */
import { LampfieldError, messageOf } from '../../../model/error.ts'
import type { Clock } from '../../environment.ts'
import type { EventSink } from '../../event-queue.ts'
import { decompress, UndecodableError } from '../../feed/codec.ts'
import { PassedOn, SyncRequest, SyncResponse } from '../../feed/messages.ts'
import type { OwnFeed } from '../../feed/own-feed.ts'
import type { Dialler } from '../../membership/connectivity/dialler.ts'
import type { FailureDetector } from '../../membership/liveness/failure-detector.ts'
import { isSynced, type Member, type OtherMember } from '../../membership/member.ts'
import type { Memberlist } from '../../membership/memberlist.ts'
import type { Network } from '../../network/network.ts'
import { isBug, type Telemetry } from '../../telemetry.ts'
import type { ReplicationEvent, SyncTrigger } from '../events.ts'
import type { Gossip } from '../gossip.ts'
import { clockJitterMs } from '../lasting/expiry-clock.ts'
import type { Receiver } from '../receiver.ts'
import { knownHeartbeatOf } from './compat-0.2.ts'
import type { DigestExchange } from './compat-0.4.ts'
import type { MerkleDiffPolicy } from './merkle-diff-policy.ts'
import type { LastingExchange, MergedChange } from './lasting-exchange.ts'
import type { Acknowledgements } from './acknowledgements.ts'
import type { StateQuery } from './state-query.ts'

/** A failure has been logged and counted. */
export type SyncResult =
  | { readonly kind: 'completed'; readonly header: SyncResponse }
  | { readonly kind: 'failed'; readonly reason: string }

/** A sync that is under way. */
interface OutgoingSync {
  readonly peer: string
  readonly trigger: SyncTrigger
  readonly startedAt: number
  /** The size of its responses so far. */
  bytes: number
}

/** What differs from a plain request of this node. */
type RequestOverrides = Pick<SyncRequest, 'lasting' | 'buckets' | 'inquiry'>

export interface SyncClientDependencies {
  readonly memberlist: Memberlist
  readonly detector: Pick<FailureDetector, 'onLeft' | 'onSynced'>
  readonly dialler: Pick<Dialler, 'onSynced'>
  readonly receiver: Receiver
  readonly gossip: Pick<Gossip, 'signHead' | 'commitSoon'>
  readonly lastingExchange: LastingExchange
  readonly diffPolicy: Pick<MerkleDiffPolicy, 'selectChannelsToDiff' | 'onSynced' | 'onFailed'>
  readonly digestExchange: DigestExchange
  readonly acks: Acknowledgements
  readonly network: Pick<Network, 'request'>
  readonly clock: Clock
  readonly events: EventSink<ReplicationEvent>
  readonly telemetry: Telemetry
}

export class SyncClient {
  #firstSyncAt: number | undefined

  constructor(private readonly deps: SyncClientDependencies) {}

  /** When the first response had arrived whole. */
  get firstSyncAt(): number | undefined {
    return this.#firstSyncAt
  }

  /** Whether a sync was completed with a member that had joined, or only with starting ones. */
  get syncedWith(): 'joined' | 'starting' | 'none' {
    if (this.#firstSyncAt === undefined) return 'none'
    const hasSyncedWithJoined = this.deps.memberlist
      .others()
      .some(({ sync }) => sync.stage === 'joined')
    return hasSyncedWithJoined ? 'joined' : 'starting'
  }

  /** Fetches all that a peer has and this node lacks, unless `Descent` postpones it. It never rejects. */
  sync(peer: string, trigger: SyncTrigger, stateQuery: StateQuery = []): Promise<SyncResult> {
    return this.#runSync(peer, trigger, (sync) => this.#fetchAll(sync, stateQuery))
  }

  /** Fetches only the feeds of a peer, to learn how much of the own one it has. */
  syncFeeds(peer: string, trigger: SyncTrigger): Promise<SyncResult> {
    return this.#runSync(peer, trigger, (sync) => this.#performRequest(sync, { lasting: [] }))
  }

  onDisconnect({ sync }: Member): void {
    sync.roundTripMs = undefined
  }

  async #runSync(
    peer: string,
    trigger: SyncTrigger,
    fetch: (sync: OutgoingSync) => Promise<SyncResponse>,
  ): Promise<SyncResult> {
    const { memberlist, diffPolicy, clock, telemetry } = this.deps
    const sync = { peer, trigger, startedAt: clock.now(), bytes: 0 }
    const summary = (): string => {
      const elapsedMs = Math.round(clock.now() - sync.startedAt)
      return `sync with ${memberlist.labelOf(peer)} (${trigger}): ${sync.bytes} bytes in ${elapsedMs} ms`
    }

    try {
      const header = await fetch(sync)
      telemetry.onSync('completed', summary())
      return { kind: 'completed', header }
    } catch (error) {
      diffPolicy.onFailed(peer, trigger)

      const label = memberlist.labelOf(peer)
      if (error instanceof UndecodableError) telemetry.onDrop('undecodable', label)
      if (!(error instanceof LampfieldError)) telemetry.onBug(`a sync with ${label}`, error)

      const reason = messageOf(error)
      telemetry.onSync('failed', `${summary()}, then it failed: ${reason}`)
      return { kind: 'failed', reason }
    }
  }

  async #fetchAll(sync: OutgoingSync, stateQuery: StateQuery): Promise<SyncResponse> {
    const { memberlist, receiver, lastingExchange, diffPolicy, clock } = this.deps
    const header = await this.#performRequest(sync, { inquiry: stateQuery })
    // Most lasting values are in the feeds that have just arrived.
    if (header.differs === true) await receiver.whenApplied()

    const responder = memberlist.find(sync.peer)
    const differing = header.groups ?? []
    const channelsToDiff =
      responder === undefined
        ? differing
        : diffPolicy.selectChannelsToDiff(responder, sync.trigger, differing)
    const buckets = lastingExchange.compareGroups(channelsToDiff)
    if (buckets.length > 0) await this.#performRequest(sync, { buckets })

    this.#firstSyncAt ??= clock.now()
    const member = memberlist.find(sync.peer)
    if (member !== undefined) this.#recordCompletion(member, header, clock.now() - sync.startedAt)
    return header
  }

  #recordCompletion(member: Member, header: SyncResponse, elapsedMs: number): void {
    const { detector, dialler, diffPolicy, events } = this.deps
    if (!isSynced(member)) events.emit({ type: 'clock-moved' })

    member.sync.isAhead = false
    member.sync.stage = header.stage ?? 'joined'
    detector.onSynced(member, elapsedMs)
    dialler.onSynced(member)
    diffPolicy.onSynced(member)
  }

  /** Yields the parts of a response. Whatever the network fails with becomes `peer-unreachable`. */
  async *#send(sync: OutgoingSync, request: Uint8Array): AsyncGenerator<Uint8Array> {
    try {
      for await (const part of this.deps.network.request(sync.peer, request)) {
        sync.bytes += part.length
        yield part
      }
    } catch (cause) {
      throw isBug(cause)
        ? cause
        : new LampfieldError('peer-unreachable', messageOf(cause), { cause })
    }
  }

  /** One request. Its response is a header, then lasting values, and then the messages of feeds. */
  async #performRequest(sync: OutgoingSync, overrides: RequestOverrides): Promise<SyncResponse> {
    const { memberlist, lastingExchange, acks, clock, events } = this.deps
    const { peer, trigger } = sync
    const { position } = acks
    const member = memberlist.find(peer)
    const requestedAt = clock.now()
    const request = { ...this.#createRequest(member, trigger, requestedAt), ...overrides }

    let header: SyncResponse | undefined
    let lastingPartsLeft = 0
    const mergedChanges: MergedChange[] = []
    const updates: Uint8Array[] = []

    for await (const rawPart of this.#send(sync, SyncRequest.encode(request))) {
      if (member !== undefined) member.sync.lastPartAt = clock.now()
      if (header === undefined) {
        header = SyncResponse.decode(rawPart)
        lastingPartsLeft = header.lastingParts ?? 0
        const responder = memberlist.getOrAdd(peer)
        acks.onFeedLength(responder, feedLengthIn(header, memberlist.self.peer), position)
        this.#handleHeader(responder, header, requestedAt)
        continue
      }

      const part = header.deflate === true ? decompress(rawPart) : rawPart
      if (lastingPartsLeft === 0) {
        this.#handleFeedPart(part, updates, { peer, requestedAt })
        continue
      }
      lastingPartsLeft -= 1
      await events.runToCompletion(lastingExchange.merge(part, mergedChanges))
    }

    if (mergedChanges.some((change) => !this.#isInLiveFeed(change))) this.#syncOtherNeighbours(peer)
    if (header === undefined) throw new LampfieldError('peer-unreachable', 'its response is empty')
    return header
  }

  #createRequest(
    responder: OtherMember | undefined,
    trigger: SyncTrigger,
    now: number,
  ): Required<SyncRequest> {
    const { memberlist, gossip, lastingExchange, digestExchange } = this.deps
    const ownFeed = memberlist.self.feed
    const others = memberlist.others()

    // An ignored feed is not wanted, so this node claims to have all of it.
    const copies = others.map(({ peer, feed }) => ({
      peer,
      length: feed.isIgnored ? feed.announced.length : feed.length,
    }))
    return {
      heartbeat: gossip.signHead(),
      versions: [{ peer: ownFeed.peer, length: ownFeed.length }, ...copies],
      lasting: responder === undefined ? [] : digestExchange.digestsForRequest(responder),
      // At the first sync the pings have not decided yet, and a link can have little bandwidth.
      // A periodic response repeats the updates that wait in the queue of a link, also a near one.
      deflate: responder?.health.link?.isNear === false || trigger === 'periodic',
      missed: others.filter(({ status }) => status === 'dead').map(({ peer }) => peer),
      overdue: others.filter((member) => isOverdue(member, now)).map(({ peer }) => peer),
      sums: lastingExchange.sums(),
      buckets: [],
      isReturn: trigger === 'return',
      inquiry: [],
    }
  }

  #handleHeader(member: OtherMember, header: SyncResponse, requestedAt: number): void {
    const { memberlist, detector, digestExchange } = this.deps
    if (member.sync.stage !== 'joined' && this.#indicatesMissingValues(header)) {
      member.sync.isAhead = true
    }
    this.#measureRoundTripAndClock(member, header, requestedAt)
    if (header.groups !== undefined) digestExchange.markLaterRelease(member)
    this.#recoverFromRollback(header)

    for (const peer of header.left ?? []) {
      const left = memberlist.find(peer)
      if (left !== undefined) detector.onLeft(left, 'said-goodbye')
    }
  }

  /**
   * In a busy cluster the lasting values differ in every sync. More than the writes in flight come
   * only from the first node that has joined, and together with the feed of a new server.
   */
  #indicatesMissingValues({ differs, feeds, stage = 'joined' }: SyncResponse): boolean {
    const { memberlist } = this.deps
    if (differs !== true) return false
    if (stage === 'joined' && this.syncedWith !== 'joined') return true

    const isNew = (peer: string): boolean =>
      peer !== memberlist.self.peer && memberlist.find(peer)?.description === undefined
    return feeds.some(({ peer, isActive }) => isActive && isNew(peer))
  }

  #measureRoundTripAndClock({ sync }: Member, { wallMs }: SyncResponse, requestedAt: number): void {
    const { clock, events } = this.deps
    const roundTripMs = clock.now() - requestedAt
    sync.roundTripMs = Math.round(100 * roundTripMs) / 100
    if (wallMs === undefined) return

    // A queue can have delayed the request or the response alone.
    const toleranceMs = clockJitterMs + roundTripMs / 2
    const measuredBaseMs = wallMs + roundTripMs / 2 - clock.now()
    const ownBaseMs = clock.wallMs() - clock.now()
    sync.wallClockBaseMs ??= ownBaseMs
    if (Math.abs(measuredBaseMs - sync.wallClockBaseMs) <= toleranceMs) return

    sync.wallClockBaseMs =
      Math.abs(measuredBaseMs - ownBaseMs) <= toleranceMs ? ownBaseMs : measuredBaseMs
    events.emit({ type: 'clock-moved' })
  }

  /**
   * Others know more of the own feed than this node if its machine was restored from a snapshot.
   * They would ignore it.
   */
  #recoverFromRollback(header: SyncResponse): void {
    const ownFeed = this.deps.memberlist.self.feed
    const ownHeartbeat = ownFeed.head?.heartbeat ?? 0
    const length = feedLengthIn(header, ownFeed.peer)
    if (length <= ownFeed.length && (header.heartbeat ?? 0) <= ownHeartbeat) return

    ownFeed.continueAfter(knownHeartbeatOf(header, ownHeartbeat), length)
    this.deps.gossip.commitSoon()
  }

  /**
   * A long feed comes in parts, and only the whole has a hash. `collected` has the earlier ones.
   */
  #handleFeedPart(
    data: Uint8Array,
    collected: Uint8Array[],
    { peer, requestedAt }: { readonly peer: string; readonly requestedAt: number },
  ): void {
    const { ageMs, ...part } = PassedOn.decode(data)
    for (const update of part.updates) collected.push(update)
    if (part.first + part.updates.length < part.length) return

    const updates = collected.splice(0)
    const message = { ...part, first: part.length - updates.length, updates }
    // The age is reckoned from the request, so evidence never becomes younger on its way.
    const date = ageMs === undefined ? undefined : requestedAt - ageMs
    this.deps.receiver.receive(message, { from: peer, via: 'sync', date })
  }

  /** Whether a live member has written a version in its present run, so that gossip spreads it. */
  #isInLiveFeed(change: MergedChange): boolean {
    if (change.kind === 'range') return false

    const { version } = change
    return this.deps.memberlist.all().some(({ status, description }) => {
      if (status !== 'alive' || description?.entity !== version.entity) return false
      return version.time >= description.incarnation
    })
  }

  /** Other neighbours may lack the same lasting values. The request makes them ask back. */
  #syncOtherNeighbours(source: string): void {
    const { memberlist, events } = this.deps
    for (const { peer } of memberlist.neighbours()) {
      if (peer !== source) {
        events.emit({ type: 'sync-wanted', peer, trigger: 'lasting values differ' })
      }
    }
  }
}

/** How many updates of a peer's feed the responding node has. */
export const feedLengthIn = ({ feeds }: SyncResponse, peer: string): number =>
  feeds.find((feed) => feed.peer === peer)?.length ?? 0

/** Whether the responding node has all changes that this node has made so far. */
export const hasCaughtUp = (header: SyncResponse, ownFeed: OwnFeed): boolean =>
  !ownFeed.hasChanges && feedLengthIn(header, ownFeed.peer) >= ownFeed.length

/** Whether this node wants evidence of life of a member that it does not take for dead. */
function isOverdue({ status, isConnected, health }: Member, now: number): boolean {
  if (status === 'alive') {
    return !isConnected && now > health.lastSeenAt + health.heartbeatIntervalMs
  }
  return status === 'suspect' || status === 'unheard'
}
