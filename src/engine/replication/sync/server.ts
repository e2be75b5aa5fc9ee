/**
 * The responding side of a sync. The response is streamed in three sections:
 *
 * 1. A header, which summarizes what this node has.
 * 2. The lasting values that the requester may lack.
 * 3. The updates that the requester lacks from the feeds of this node and of other live members.
 */
import type { ClusterState } from '../../model/cluster-state.ts'
import type { Clock } from '../../basics/clock.ts'
import type { EventSink } from '../../basics/event-queue.ts'
import { compress } from '../../feed/codec.ts'
import { PassedOn, SyncRequest, SyncResponse, type JoinStage } from '../../feed/messages.ts'
import { isLive } from '../../membership/liveness/health.ts'
import { highestHeartbeatOf, type Member, type OtherMember } from '../../membership/member.ts'
import type { Memberlist } from '../../membership/memberlist.ts'
import type { ReplicationEvent } from '../events.ts'
import type { Gossip } from '../gossip.ts'
import type { Receiver } from '../receiver.ts'
import { concatParts, type LastingResponse, type LastingExchange } from './lasting-exchange.ts'
import { runStateQuery } from './state-query.ts'

export interface SyncServerDependencies {
  readonly memberlist: Memberlist
  readonly receiver: Pick<Receiver, 'receiveHead'>
  readonly gossip: Pick<Gossip, 'signHead'>
  readonly states: ReadonlyMap<string, ClusterState>
  readonly lastingExchange: LastingExchange
  readonly clock: Clock
  readonly events: EventSink<ReplicationEvent>
}

/** A sync request, together with the state that was captured when it arrived. */
interface IncomingSync {
  readonly requester: OtherMember
  readonly request: SyncRequest
  /** The requester's version vector: the length of its copy of each feed, by peer ID. */
  readonly lengths: ReadonlyMap<string, number>
  /** The members whose updates this node can pass on to the requester. */
  readonly relayable: readonly OtherMember[]
  readonly stage: JoinStage
}

export class SyncServer {
  readonly #claimedLengths = new WeakMap<Member, number>()

  constructor(private readonly deps: SyncServerDependencies) {}

  /**
   * Returns how many of this node's updates a member claimed to have in its last sync request. The
   * claim is not an acknowledgement: if the member ignores this node for exceeding the entry limit,
   * the member claims to have all updates so that none are sent.
   */
  claimedLengthOf(member: Member): number {
    return this.#claimedLengths.get(member) ?? 0
  }

  /**
   * Handles a sync request, and returns the parts of the response. Each part is produced only when
   * the network is ready to send it.
   */
  respond(peer: string, data: Uint8Array, stage: JoinStage): Iterable<Uint8Array> {
    const { memberlist, receiver } = this.deps
    const request = SyncRequest.decode(data)
    const requester = memberlist.getOrAdd(peer)
    if (request.heartbeat.peer === peer) {
      receiver.receiveHead(requester, request.heartbeat, { from: peer })
    }
    this.#recordReportedHeartbeats(request)

    const lengths = new Map(
      request.versions.map((feedVersion) => [feedVersion.peer, feedVersion.length]),
    )
    this.#claimedLengths.set(requester, lengths.get(memberlist.self.peer) ?? 0)

    const relayable = memberlist
      .others()
      .filter((member) => member !== requester && canRelay(member))
    const sync = { requester, request, lengths, relayable, stage }
    return this.#streamResponse(sync, this.#compareLasting(sync))
  }

  #recordReportedHeartbeats({ missed, overdue, heartbeats }: SyncRequest): void {
    for (const [index, peer] of [...missed, ...overdue].entries()) {
      const sync = this.deps.memberlist.find(peer)?.sync
      if (sync === undefined) continue
      sync.reportedHeartbeat = Math.max(sync.reportedHeartbeat, heartbeats[index] ?? 0)
    }
  }

  /**
   * Compares the requester's Merkle tree checksums with this node's, and builds the portion of the
   * response that repairs the differences. The first request of a sync carries a root checksum per
   * channel. The second request adds the bucket checksums of the groups that differ.
   */
  #compareLasting({ requester, request, lengths, relayable }: IncomingSync): LastingResponse {
    const { memberlist, lastingExchange, events } = this.deps
    const { sums, buckets, isReturn } = request

    const groups = lastingExchange.compareRootChecksums(sums)
    const differs = groups.length > 0
    const isSecondRequest = buckets.length > 0
    if (isSecondRequest && differs && !isReturn) {
      events.emit({ type: 'sync-wanted', peer: requester.peer, trigger: 'return' })
    }

    const missing = [memberlist.self, ...relayable].map(({ feed, peer }) => ({
      feed,
      since: lengths.get(peer) ?? 0,
    }))
    const winners = groups.map(({ channel }) =>
      lastingExchange.supersedingPartsFor(missing, channel),
    )
    const parts = concatParts([lastingExchange.partsFor(buckets), ...winners])
    return { differs, groups: isSecondRequest ? [] : groups, parts }
  }

  *#streamResponse(sync: IncomingSync, lasting: LastingResponse): Generator<Uint8Array> {
    const compressIfRequested = (part: Uint8Array): Uint8Array =>
      sync.request.deflate ? compress(part) : part

    this.deps.gossip.signHead()
    yield SyncResponse.encode(this.#createHeader(sync, lasting))
    for (const part of lasting.parts) yield compressIfRequested(part)
    for (const message of this.#missingUpdates(sync)) {
      yield compressIfRequested(PassedOn.encode(message))
    }
  }

  #createHeader(
    { requester, request, stage }: IncomingSync,
    lasting: LastingResponse,
  ): SyncResponse {
    const { memberlist, states, clock } = this.deps
    const feeds = memberlist.all().map(({ feed }) => feed)
    const hasLeft = (peer: string): boolean => memberlist.find(peer)?.status === 'left'
    return {
      feeds: feeds.map(({ peer, length, isActive }) => ({ peer, length, isActive })),
      heartbeat: highestHeartbeatOf(requester),
      wallMs: Math.max(0, clock.wallMs()),
      lastingParts: lasting.parts.count,
      deflate: request.deflate,
      differs: lasting.differs,
      left: [...doubtedPeersIn(request)].filter(hasLeft),
      groups: lasting.groups,
      shown: runStateQuery(states, request.inquiry),
      stage,
      needsFirstDiff: lasting.differs && requester.sync.stage === undefined ? true : undefined,
    }
  }

  *#missingUpdates({ request, lengths, relayable }: IncomingSync): Generator<PassedOn> {
    const { memberlist } = this.deps
    // The requester lists the members whose heartbeats it has missed, and wants evidence that those
    // members are alive.
    const wantsEvidence = doubtedPeersIn(request)

    // Always send at least one message from this node's own feed, even without new updates, because
    // the message serves as a heartbeat.
    const ownFeed = memberlist.self.feed
    for (const message of ownFeed.messagesSince(lengths.get(ownFeed.peer) ?? 0)) {
      yield { ...message, ageMs: undefined }
    }

    for (const member of relayable) {
      const { feed, peer } = member
      // Check again that this member's updates may be relayed, because the member may have died
      // while the earlier parts of the response were being sent.
      if (!canRelay(member)) continue

      const length = lengths.get(peer) ?? 0
      if (feed.length <= length && !wantsEvidence.has(peer)) continue
      // An obsolete copy may be an abandoned fork, which would bring back old values where the feed
      // is active. A requester without the feed still gets it, and so learns to wait for the member.
      if (feed.isObsolete && length > 0) continue

      const ageMs = this.#evidenceAgeOf(member)
      for (const message of feed.messagesSince(length)) yield { ...message, ageMs }
    }
  }

  /**
   * Returns how long ago this node last had evidence that a member is alive. Returns undefined if
   * this node cannot vouch for the member, because the member may be down or some of the member's
   * updates are missing here.
   */
  #evidenceAgeOf({ health, feed }: OtherMember): number | undefined {
    const isTrusted = health.status === 'alive' || health.restartDeadline !== undefined
    if (!isTrusted || !feed.isComplete) return undefined
    return Math.max(0, Math.ceil(this.deps.clock.now() - health.lastSeenAt))
  }
}

const canRelay = (member: OtherMember): boolean => isLive(member) && member.feed.head !== undefined

/** Returns the peers that the requester considers dead, or has not heard from in time. */
const doubtedPeersIn = ({ missed, overdue }: SyncRequest): Set<string> =>
  new Set([...missed, ...overdue])
