/** The responding side of a sync: a header, then lasting values, then the missing updates. */
import type { ClusterState } from '../../../model/cluster-state.ts'
import type { Clock } from '../../environment.ts'
import type { EventSink } from '../../event-queue.ts'
import { compress } from '../../feed/codec.ts'
import { PassedOn, SyncRequest, SyncResponse, type Stage } from '../../feed/messages.ts'
import { isLive } from '../../membership/liveness/health.ts'
import type { Member, OtherMember } from '../../membership/member.ts'
import type { Memberlist } from '../../membership/memberlist.ts'
import type { ReplicationEvent } from '../events.ts'
import type { Gossip } from '../gossip.ts'
import type { Receiver } from '../receiver.ts'
import type { DigestExchange } from './compat-0.4.ts'
import { joinParts, type LastingAnswer, type LastingExchange } from './lasting-exchange.ts'
import { answerInquiry } from './state-inquiry.ts'

export interface ServerParts {
  readonly memberlist: Memberlist
  readonly receiver: Pick<Receiver, 'receiveHead'>
  readonly gossip: Pick<Gossip, 'signHead'>
  readonly states: ReadonlyMap<string, ClusterState>
  readonly exchange: LastingExchange
  readonly digests: DigestExchange
  readonly clock: Clock
  readonly events: EventSink<ReplicationEvent>
}

/** A request, with what was decided when it arrived. */
interface Sync {
  readonly asker: OtherMember
  readonly request: SyncRequest
  /** The version vector of the request, by peer. */
  readonly lengths: ReadonlyMap<string, number>
  /** The members whose feeds the response can pass on. */
  readonly passedOn: readonly OtherMember[]
  readonly stage: Stage
}

export class SyncServer {
  readonly #claimedLengths = new WeakMap<Member, number>()

  constructor(private readonly parts: ServerParts) {}

  /**
   * How much of this node's feed a member claimed to have in its last request. This is not an
   * acknowledgement: a member that ignores a feed claims all of it, so that it is not sent.
   */
  claimedLengthOf(member: Member): number {
    return this.#claimedLengths.get(member) ?? 0
  }

  /** Takes a request. Each part of the response is made when the network is ready to send it. */
  respond(peer: string, data: Uint8Array, stage: Stage): Iterable<Uint8Array> {
    const { memberlist, receiver } = this.parts
    const request = SyncRequest.decode(data)
    const asker = memberlist.getOrAdd(peer)
    if (request.heartbeat.peer === peer) {
      receiver.receiveHead(asker, request.heartbeat, { from: peer })
    }

    const lengths = new Map(request.versions.map((each) => [each.peer, each.length]))
    this.#claimedLengths.set(asker, lengths.get(memberlist.self.peer) ?? 0)

    const passedOn = memberlist.others().filter((member) => member !== asker && canPassOn(member))
    const sync = { asker, request, lengths, passedOn, stage }
    return this.#response(sync, this.#compareLasting(sync))
  }

  /** The first request has a checksum for each channel, and a second one also those of buckets. */
  #compareLasting({ asker, request, lengths, passedOn }: Sync): LastingAnswer {
    const { memberlist, exchange, digests, events } = this.parts
    const { sums, buckets = [], isReturn } = request
    if (sums === undefined) return digests.answer(asker, request)
    digests.noteLaterRelease(asker)

    const groups = exchange.compareSums(sums)
    const differs = groups.length > 0
    const isSecond = buckets.length > 0
    if (isSecond && differs && isReturn !== true) {
      events.emit({ type: 'sync-wanted', peer: asker.peer, trigger: 'return' })
    }

    const missing = [memberlist.self, ...passedOn].map(({ feed, peer }) => ({
      feed,
      since: lengths.get(peer) ?? 0,
    }))
    const winners = groups.map(({ channel }) => exchange.winnersOver(missing, channel))
    const parts = joinParts([exchange.partsFor(buckets), ...winners])
    return { differs, groups: isSecond ? [] : groups, parts }
  }

  *#response(sync: Sync, lasting: LastingAnswer): Generator<Uint8Array> {
    const packed = (part: Uint8Array): Uint8Array =>
      sync.request.deflate === true ? compress(part) : part

    this.parts.gossip.signHead()
    yield SyncResponse.encode(this.#header(sync, lasting))
    for (const part of lasting.parts) yield packed(part)
    for (const message of this.#missingUpdates(sync)) yield packed(PassedOn.encode(message))
  }

  #header({ asker, request, stage }: Sync, lasting: LastingAnswer): Required<SyncResponse> {
    const { memberlist, states, clock } = this.parts
    const feeds = memberlist.all().map(({ feed }) => feed)
    const hasLeft = (peer: string): boolean => memberlist.find(peer)?.status === 'left'
    return {
      feeds: feeds.map(({ peer, length, isActive }) => ({ peer, length, isActive })),
      heartbeat: Math.max(asker.health.heartbeat, asker.feed.passedOnHeartbeat),
      wallMs: Math.max(0, clock.wallMs()),
      lastingParts: lasting.parts.count,
      deflate: request.deflate === true,
      differs: lasting.differs,
      left: [...doubtedIn(request)].filter(hasLeft),
      groups: lasting.groups,
      shown: answerInquiry(states, request.inquiry ?? []),
      stage,
    }
  }

  *#missingUpdates({ request, lengths, passedOn }: Sync): Generator<PassedOn> {
    const { memberlist } = this.parts
    // Releases before 0.5 do not tell who is overdue, and cannot use evidence of life.
    const wantsEvidence = request.overdue === undefined ? new Set() : doubtedIn(request)

    // The own feed is always included, because its head is a heartbeat.
    const own = memberlist.self.feed
    for (const message of own.since(lengths.get(own.peer) ?? 0)) {
      yield { ...message, ageMs: undefined }
    }

    for (const member of passedOn) {
      const { feed, peer } = member
      // The member can have died while the earlier parts were sent.
      if (!canPassOn(member)) continue

      const length = lengths.get(peer) ?? 0
      if (feed.length <= length && !wantsEvidence.has(peer)) continue

      const ageMs = this.#evidenceAgeOf(member)
      for (const message of feed.since(length)) yield { ...message, ageMs }
    }
  }

  /** This node gives no evidence of a member that it doubts, or whose copy has old values. */
  #evidenceAgeOf({ health, feed }: OtherMember): number | undefined {
    const isTrusted = health.status === 'alive' || health.returnsAt !== undefined
    if (!isTrusted || !feed.isComplete) return undefined
    return Math.max(0, Math.ceil(this.parts.clock.now() - health.heardAt))
  }
}

const canPassOn = (member: OtherMember): boolean => isLive(member) && member.feed.canBePassedOn

/** The peers that the asking node takes for dead, or has not heard in time. */
const doubtedIn = ({ missed = [], overdue = [] }: SyncRequest): Set<string> =>
  new Set([...missed, ...overdue])
