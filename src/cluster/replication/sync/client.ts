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
import type { ReplicationEvent, Trigger } from '../events.ts'
import type { Gossip } from '../gossip.ts'
import { clockJitterMs } from '../lasting/expiry-clock.ts'
import type { Receiver } from '../receiver.ts'
import { knownHeartbeatOf } from './compat-0.2.ts'
import type { DigestExchange } from './compat-0.4.ts'
import type { Descent } from './descent.ts'
import type { LastingExchange, News } from './lasting-exchange.ts'
import type { Receipts } from './receipts.ts'
import type { Inquiry } from './state-inquiry.ts'

/** A failure has been logged and counted. */
export type SyncResult =
  | { readonly kind: 'completed'; readonly header: SyncResponse }
  | { readonly kind: 'failed'; readonly reason: string }

/** A sync that is under way. */
interface Sync {
  readonly peer: string
  readonly trigger: Trigger
  readonly beganAt: number
  /** The size of its responses so far. */
  bytes: number
}

/** What differs from a plain request of this node. */
type RequestFields = Pick<SyncRequest, 'lasting' | 'buckets' | 'inquiry'>

export interface ClientParts {
  readonly memberlist: Memberlist
  readonly detector: Pick<FailureDetector, 'onLeft' | 'onSynced'>
  readonly dialler: Pick<Dialler, 'onSynced'>
  readonly receiver: Receiver
  readonly gossip: Pick<Gossip, 'signHead' | 'commitSoon'>
  readonly exchange: LastingExchange
  readonly descent: Pick<Descent, 'choose' | 'onSynced' | 'onFailed'>
  readonly digests: DigestExchange
  readonly receipts: Receipts
  readonly network: Pick<Network, 'request'>
  readonly clock: Clock
  readonly events: EventSink<ReplicationEvent>
  readonly telemetry: Telemetry
}

export class SyncClient {
  #firstSyncAt: number | undefined

  constructor(private readonly parts: ClientParts) {}

  /** When the first response had arrived whole. */
  get firstSyncAt(): number | undefined {
    return this.#firstSyncAt
  }

  /** Whether a sync was completed with a member that had joined, or only with starting ones. */
  get syncedWith(): 'joined' | 'starting' | 'none' {
    if (this.#firstSyncAt === undefined) return 'none'
    const hasMetCluster = this.parts.memberlist.others().some(({ sync }) => sync.stage === 'joined')
    return hasMetCluster ? 'joined' : 'starting'
  }

  /** Fetches all that a peer has and this node lacks, unless `Descent` postpones it. It never rejects. */
  sync(peer: string, trigger: Trigger, inquiry: Inquiry = []): Promise<SyncResult> {
    return this.#run(peer, trigger, (sync) => this.#fetchAll(sync, inquiry))
  }

  /** Fetches only the feeds of a peer, to learn how much of the own one it has. */
  syncFeeds(peer: string, trigger: Trigger): Promise<SyncResult> {
    return this.#run(peer, trigger, (sync) => this.#ask(sync, { lasting: [] }))
  }

  onDisconnect({ sync }: Member): void {
    sync.roundTripMs = undefined
  }

  async #run(
    peer: string,
    trigger: Trigger,
    fetch: (sync: Sync) => Promise<SyncResponse>,
  ): Promise<SyncResult> {
    const { memberlist, descent, clock, telemetry } = this.parts
    const sync = { peer, trigger, beganAt: clock.now(), bytes: 0 }
    const summary = (): string => {
      const tookMs = Math.round(clock.now() - sync.beganAt)
      return `sync with ${memberlist.labelOf(peer)} (${trigger}): ${sync.bytes} bytes in ${tookMs} ms`
    }

    try {
      const header = await fetch(sync)
      telemetry.onSync('completed', summary())
      return { kind: 'completed', header }
    } catch (error) {
      descent.onFailed(peer, trigger)

      const label = memberlist.labelOf(peer)
      if (error instanceof UndecodableError) telemetry.onDrop('undecodable', label)
      if (!(error instanceof LampfieldError)) telemetry.onBug(`a sync with ${label}`, error)

      const reason = messageOf(error)
      telemetry.onSync('failed', `${summary()}, then it failed: ${reason}`)
      return { kind: 'failed', reason }
    }
  }

  async #fetchAll(sync: Sync, inquiry: Inquiry): Promise<SyncResponse> {
    const { memberlist, receiver, exchange, descent, clock } = this.parts
    const header = await this.#ask(sync, { inquiry })
    // Most lasting values are in the feeds that have just arrived.
    if (header.differs === true) await receiver.applied()

    const responder = memberlist.find(sync.peer)
    const differing = header.groups ?? []
    const chosen =
      responder === undefined ? differing : descent.choose(responder, sync.trigger, differing)
    const buckets = exchange.compareGroups(chosen)
    if (buckets.length > 0) await this.#ask(sync, { buckets })

    this.#firstSyncAt ??= clock.now()
    const member = memberlist.find(sync.peer)
    if (member !== undefined) this.#recordCompletion(member, header, clock.now() - sync.beganAt)
    return header
  }

  #recordCompletion(member: Member, header: SyncResponse, tookMs: number): void {
    const { detector, dialler, descent, events } = this.parts
    if (!isSynced(member)) events.emit({ type: 'clock-moved' })

    member.sync.isAhead = false
    member.sync.stage = header.stage ?? 'joined'
    detector.onSynced(member, tookMs)
    dialler.onSynced(member)
    descent.onSynced(member)
  }

  /** Yields the parts of a response. Whatever the network fails with becomes `peer-unreachable`. */
  async *#send(sync: Sync, request: Uint8Array): AsyncGenerator<Uint8Array> {
    try {
      for await (const part of this.parts.network.request(sync.peer, request)) {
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
  async #ask(sync: Sync, fields: RequestFields): Promise<SyncResponse> {
    const { memberlist, exchange, receipts, clock, events } = this.parts
    const { peer, trigger } = sync
    const { mark } = receipts
    const member = memberlist.find(peer)
    const askedAt = clock.now()
    const request = { ...this.#request(member, trigger, askedAt), ...fields }

    let header: SyncResponse | undefined
    let lastingPartsLeft = 0
    const news: News[] = []
    const updates: Uint8Array[] = []

    for await (const sent of this.#send(sync, SyncRequest.encode(request))) {
      if (member !== undefined) member.sync.partAt = clock.now()
      if (header === undefined) {
        header = SyncResponse.decode(sent)
        lastingPartsLeft = header.lastingParts ?? 0
        const responder = memberlist.getOrAdd(peer)
        receipts.onLength(responder, lengthIn(header, memberlist.self.peer), mark)
        this.#takeHeader(responder, header, askedAt)
        continue
      }

      const part = header.deflate === true ? decompress(sent) : sent
      if (lastingPartsLeft === 0) {
        this.#takeFeedPart(part, updates, { peer, askedAt })
        continue
      }
      lastingPartsLeft -= 1
      await events.finish(exchange.merge(part, news))
    }

    if (news.some((each) => !this.#isInLiveFeed(each))) this.#askOtherNeighbours(peer)
    if (header === undefined) throw new LampfieldError('peer-unreachable', 'its response is empty')
    return header
  }

  #request(asked: OtherMember | undefined, trigger: Trigger, now: number): Required<SyncRequest> {
    const { memberlist, gossip, exchange, digests } = this.parts
    const own = memberlist.self.feed
    const others = memberlist.others()

    // An ignored feed is not wanted, so this node claims to have all of it.
    const copies = others.map(({ peer, feed }) => ({
      peer,
      length: feed.isIgnored ? feed.announced.length : feed.length,
    }))
    return {
      heartbeat: gossip.signHead(),
      versions: [{ peer: own.peer, length: own.length }, ...copies],
      lasting: asked === undefined ? [] : digests.askWith(asked),
      // At the first sync the pings have not decided yet, and a link can have little bandwidth.
      // A periodic response repeats the updates that wait in the queue of a link, also a near one.
      deflate: asked?.health.link?.isNear === false || trigger === 'periodic',
      missed: others.filter(({ status }) => status === 'dead').map(({ peer }) => peer),
      overdue: others.filter((member) => isOverdue(member, now)).map(({ peer }) => peer),
      sums: exchange.sums(),
      buckets: [],
      isReturn: trigger === 'return',
      inquiry: [],
    }
  }

  #takeHeader(member: OtherMember, header: SyncResponse, askedAt: number): void {
    const { memberlist, detector, digests } = this.parts
    if (member.sync.stage !== 'joined' && this.#promisesValues(header)) member.sync.isAhead = true
    this.#measure(member, header, askedAt)
    if (header.groups !== undefined) digests.noteLaterRelease(member)
    this.#noticeRollback(header)

    for (const peer of header.left ?? []) {
      const left = memberlist.find(peer)
      if (left !== undefined) detector.onLeft(left, 'said-goodbye')
    }
  }

  /**
   * In a busy cluster the lasting values differ in every sync. More than the writes in flight come
   * only from the first node that has joined, and together with the feed of a new server.
   */
  #promisesValues({ differs, feeds, stage = 'joined' }: SyncResponse): boolean {
    const { memberlist } = this.parts
    if (differs !== true) return false
    if (stage === 'joined' && this.syncedWith !== 'joined') return true

    const isNew = (peer: string): boolean =>
      peer !== memberlist.self.peer && memberlist.find(peer)?.description === undefined
    return feeds.some(({ peer, isActive }) => isActive && isNew(peer))
  }

  #measure({ sync }: Member, { wallMs }: SyncResponse, askedAt: number): void {
    const { clock, events } = this.parts
    const roundTripMs = clock.now() - askedAt
    sync.roundTripMs = Math.round(100 * roundTripMs) / 100
    if (wallMs === undefined) return

    // A queue can have delayed the request or the response alone.
    const errorMs = clockJitterMs + roundTripMs / 2
    const measuredMs = wallMs + roundTripMs / 2 - clock.now()
    const ownMs = clock.wallMs() - clock.now()
    sync.wallBaseMs ??= ownMs
    if (Math.abs(measuredMs - sync.wallBaseMs) <= errorMs) return

    sync.wallBaseMs = Math.abs(measuredMs - ownMs) <= errorMs ? ownMs : measuredMs
    events.emit({ type: 'clock-moved' })
  }

  /**
   * Others know more of the own feed than this node if its machine was restored from a snapshot.
   * They would ignore it.
   */
  #noticeRollback(header: SyncResponse): void {
    const own = this.parts.memberlist.self.feed
    const ownHeartbeat = own.head?.heartbeat ?? 0
    const length = lengthIn(header, own.peer)
    if (length <= own.length && (header.heartbeat ?? 0) <= ownHeartbeat) return

    own.continueAfter(knownHeartbeatOf(header, ownHeartbeat), length)
    this.parts.gossip.commitSoon()
  }

  /**
   * A long feed comes in parts, and only the whole has a hash. `collected` has the earlier ones.
   */
  #takeFeedPart(
    data: Uint8Array,
    collected: Uint8Array[],
    { peer, askedAt }: { readonly peer: string; readonly askedAt: number },
  ): void {
    const { ageMs, ...part } = PassedOn.decode(data)
    for (const update of part.updates) collected.push(update)
    if (part.first + part.updates.length < part.length) return

    const updates = collected.splice(0)
    const message = { ...part, first: part.length - updates.length, updates }
    // The age is reckoned from the request, so evidence never becomes younger on its way.
    const date = ageMs === undefined ? undefined : askedAt - ageMs
    this.parts.receiver.receive(message, { from: peer, via: 'sync', date })
  }

  /** Whether a live member has written a version in its present run, so that gossip spreads it. */
  #isInLiveFeed(news: News): boolean {
    if (news.kind === 'range') return false

    const { version } = news
    return this.parts.memberlist.all().some(({ status, description }) => {
      if (status !== 'alive' || description?.entity !== version.entity) return false
      return version.time >= description.incarnation
    })
  }

  /** Other neighbours may lack the same lasting values. The request makes them ask back. */
  #askOtherNeighbours(source: string): void {
    const { memberlist, events } = this.parts
    for (const { peer } of memberlist.neighbours()) {
      if (peer !== source) {
        events.emit({ type: 'sync-wanted', peer, trigger: 'lasting values differ' })
      }
    }
  }
}

/** How many updates of a peer's feed the responding node has. */
export const lengthIn = ({ feeds }: SyncResponse, peer: string): number =>
  feeds.find((feed) => feed.peer === peer)?.length ?? 0

/** Whether the responding node has all changes that this node has made so far. */
export const hasCaughtUp = (header: SyncResponse, own: OwnFeed): boolean =>
  !own.hasChanges && lengthIn(header, own.peer) >= own.length

/** Whether this node wants evidence of life of a member that it does not take for dead. */
function isOverdue({ status, isConnected, health }: Member, now: number): boolean {
  if (status === 'alive') return !isConnected && now > health.heardAt + health.intervalMs
  return status === 'suspect' || status === 'unheard'
}
