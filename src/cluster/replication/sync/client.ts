/**
 * The asking side of a sync. It sends its version vector and the checksums of its lasting values to
 * a neighbour. The response has all that is missing, and evidence that the authors are alive.
 */
import { inflateRawSync } from 'node:zlib'
import { LampfieldError } from '../../../model/error.ts'
import type { Clock } from '../../environment.ts'
import { finish, type EventSink } from '../../event-queue.ts'
import { PassedOn, SyncRequest, SyncResponse } from '../../feed/messages.ts'
import type { Dialler } from '../../membership/connectivity/dialler.ts'
import type { FailureDetector } from '../../membership/liveness/failure-detector.ts'
import type { Member, OtherMember } from '../../membership/member.ts'
import type { Memberlist } from '../../membership/memberlist.ts'
import { partMaxBytes, type Network } from '../../network/network.ts'
import type { ReplicationEvent } from '../events.ts'
import type { Gossip } from '../gossip.ts'
import { clockJitterMs } from '../lasting/expiry-clock.ts'
import type { LastingValues } from '../lasting/lasting-values.ts'
import type { Receiver } from '../receiver.ts'
import { knownHeartbeatOf } from './compat-0.2.ts'
import type { DigestExchange } from './compat-0.4.ts'
import type { LastingExchange, News } from './lasting-exchange.ts'
import type { Inquiry } from './state-inquiry.ts'

/** A `return` sync follows a request of the peer, and causes no further one. */
export type Purpose = 'fetch' | 'return'

export interface SyncOptions {
  /** Default `fetch`. */
  readonly purpose?: Purpose
  readonly inquiry?: Inquiry
}

/** What differs from a plain request of this node. */
type Questions = Partial<Pick<SyncRequest, 'lasting' | 'sums' | 'buckets' | 'isReturn' | 'inquiry'>>

export interface ClientParts {
  readonly memberlist: Memberlist
  readonly detector: Pick<FailureDetector, 'onLeft' | 'onSynced'>
  readonly dialler: Pick<Dialler, 'onSynced'>
  readonly receiver: Receiver
  readonly gossip: Pick<Gossip, 'signHead' | 'commitSoon'>
  readonly lasting: Pick<LastingValues, 'beginComparison' | 'endComparison'>
  readonly exchange: LastingExchange
  readonly digests: DigestExchange
  readonly network: Pick<Network, 'request'>
  readonly clock: Clock
  readonly events: EventSink<ReplicationEvent>
}

export class SyncClient {
  readonly #parts: ClientParts
  #firstSyncAt: number | undefined

  constructor(parts: ClientParts) {
    this.#parts = parts
  }

  /** When the first response had arrived whole. */
  get firstSyncAt(): number | undefined {
    return this.#firstSyncAt
  }

  /** Fetches all that a peer has and this node lacks. Resolves with the header of its response. */
  async sync(peer: string, { purpose, inquiry }: SyncOptions = {}): Promise<SyncResponse> {
    const { memberlist, detector, dialler, receiver, lasting, exchange, clock, events } =
      this.#parts
    const beganAt = clock.now()
    const isReturn = purpose === 'return'

    let header: SyncResponse
    try {
      header = await this.#ask(peer, { buckets: [], isReturn, inquiry })
      // Most lasting values are in the feeds that have just arrived.
      if (header.differs === true) await receiver.applied()

      const buckets = exchange.compareGroups(header.groups ?? [])
      if (buckets.length > 0) await this.#ask(peer, { buckets, isReturn })
    } finally {
      await finish(events, lasting.endComparison(peer))
    }

    this.#firstSyncAt ??= clock.now()
    const member = memberlist.find(peer)
    if (member !== undefined) {
      detector.onSynced(member, clock.now() - beganAt)
      dialler.onSynced(member)
    }
    return header
  }

  /** How many updates of the own feed a peer has. This sync leaves the lasting values out. */
  async ownLengthAt(peer: string): Promise<number> {
    const header = await this.#ask(peer, { lasting: [], sums: undefined })
    return lengthIn(header, this.#parts.memberlist.self.peer)
  }

  onDisconnect({ sync }: Member): void {
    sync.roundTripMs = undefined
  }

  /** One request. Its response is a header, then lasting values, and then the messages of feeds. */
  async #ask(peer: string, questions: Questions): Promise<SyncResponse> {
    const { memberlist, exchange, network, clock, events } = this.#parts
    const member = memberlist.find(peer)
    const askedAt = clock.now()
    const request = { ...this.#request(member, askedAt), ...questions }

    let header: SyncResponse | undefined
    let lastingPartsLeft = 0
    const news: News[] = []
    const updates: Uint8Array[] = []

    for await (const sent of network.request(peer, SyncRequest.encode(request))) {
      if (member !== undefined) member.sync.partAt = clock.now()
      if (header === undefined) {
        header = SyncResponse.decode(sent)
        lastingPartsLeft = header.lastingParts ?? 0
        this.#takeHeader(memberlist.getOrAdd(peer), header, askedAt)
        continue
      }

      const part = header.deflate === true ? inflated(sent) : sent
      if (lastingPartsLeft === 0) {
        this.#takeFeedPart(part, updates, { peer, askedAt })
        continue
      }
      lastingPartsLeft -= 1
      await finish(events, exchange.merge(part, news))
    }

    if (news.some((each) => !this.#isInLiveFeed(each))) this.#askOtherNeighbours(peer)
    if (header === undefined) throw new LampfieldError('peer-unreachable', 'its response is empty')
    return header
  }

  #request(asked: OtherMember | undefined, now: number): SyncRequest {
    const { memberlist, gossip, exchange, digests } = this.#parts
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
      deflate: asked?.health.link?.isNear === false,
      missed: others.filter(({ status }) => status === 'dead').map(({ peer }) => peer),
      overdue: others.filter((member) => isOverdue(member, now)).map(({ peer }) => peer),
      sums: exchange.sums(),
      buckets: undefined,
      isReturn: undefined,
      inquiry: undefined,
    }
  }

  #takeHeader(member: OtherMember, header: SyncResponse, askedAt: number): void {
    const { memberlist, detector, lasting, digests } = this.#parts
    if (header.differs === true) lasting.beginComparison(member.peer)
    this.#measure(member, header, askedAt)
    if (header.groups !== undefined) digests.noteLaterRelease(member)
    this.#noticeRollback(header)

    for (const peer of header.left ?? []) {
      const left = memberlist.find(peer)
      if (left !== undefined) detector.onLeft(left, 'said-goodbye')
    }
  }

  #measure({ sync }: Member, { wallMs }: SyncResponse, askedAt: number): void {
    const { clock, events } = this.#parts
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
    const own = this.#parts.memberlist.self.feed
    const ownHeartbeat = own.head?.heartbeat ?? 0
    const length = lengthIn(header, own.peer)
    if (length <= own.length && (header.heartbeat ?? 0) <= ownHeartbeat) return

    own.continueAfter(knownHeartbeatOf(header, ownHeartbeat), length)
    this.#parts.gossip.commitSoon()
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
    this.#parts.receiver.receive(message, { from: peer, via: 'sync', date })
  }

  /** Whether a live member has written a version in its present run, so that gossip spreads it. */
  #isInLiveFeed(news: News): boolean {
    if (news.kind === 'range') return false

    const { version } = news
    return this.#parts.memberlist.all().some(({ status, description }) => {
      if (status !== 'alive' || description?.entity !== version.entity) return false
      return version.time >= description.incarnation
    })
  }

  /** Other neighbours may lack the same lasting values. The request makes them ask back. */
  #askOtherNeighbours(source: string): void {
    const { memberlist, events } = this.#parts
    for (const { peer } of memberlist.neighbours()) {
      if (peer !== source) events.emit({ type: 'sync-wanted', peer })
    }
  }
}

/** How many updates of a peer's feed the responding node has. */
export const lengthIn = ({ feeds }: SyncResponse, peer: string): number =>
  feeds.find((feed) => feed.peer === peer)?.length ?? 0

/** Whether this node wants evidence of life of a member that it does not take for dead. */
function isOverdue({ status, isConnected, health }: Member, now: number): boolean {
  if (status === 'alive') return !isConnected && now > health.heardAt + health.intervalMs
  return status === 'suspect' || status === 'unheard'
}

const inflated = (part: Uint8Array): Uint8Array =>
  new Uint8Array(inflateRawSync(part, { maxOutputLength: partMaxBytes }))
