/**
 * Receives the messages of other nodes, whether they come through gossip or a sync. A message's
 * updates are queued to be applied, and its head goes to the failure detector immediately.
 *
 * Nodes relay their copies of each other's feeds, and such a copy can be wrong even though it is
 * longer than the original:
 *
 * 1. Node A publishes RINGING with heartbeat 20, and node C stores it.
 * 2. A's machine is restored from a snapshot taken at heartbeat 10, and connects to this node.
 * 3. C relays its copy of A's feed. The copy is longer than A's own feed, but RINGING is no longer
 *    true.
 *
 * A directly connected author therefore overrides all relayed copies. If C's copy arrives first,
 * this node does not use the copy while A's heartbeat is below 20. A learns about heartbeat 20 in
 * its next sync, and continues from there.
 */
import type { EventSink, Work } from '../basics/event-queue.ts'
import { Head, type Message } from '../feed/messages.ts'
import type { HeartbeatSource, FailureDetector } from '../membership/liveness/failure-detector.ts'
import type { OtherMember } from '../membership/member.ts'
import type { Memberlist } from '../membership/memberlist.ts'
import type { Network } from '../network/network.ts'
import type { DropReason, Telemetry } from '../basics/telemetry.ts'
import type { EntryLimit } from './entry-limit.ts'
import type { Delivery, ReplicationEvent } from './events.ts'
import { Inbox } from './inbox.ts'
import type { Replica } from './replica.ts'

export interface ReceiverDependencies {
  readonly memberlist: Memberlist
  readonly detector: FailureDetector
  readonly replica: Replica
  readonly entryLimit: EntryLimit
  readonly network: Pick<Network, 'graft'>
  readonly events: EventSink<ReplicationEvent>
  readonly telemetry: Telemetry
}

export class Receiver {
  readonly #inbox: Inbox

  constructor(private readonly deps: ReceiverDependencies) {
    this.#inbox = new Inbox(deps.events)
  }

  stop(): void {
    this.#inbox.clear()
  }

  /** Resolves when all messages received so far have been applied. */
  whenApplied(): Promise<unknown> {
    return this.#inbox.whenIdle()
  }

  /**
   * Verifies a message and queues it to be applied. Returns whether it is an authentic message from
   * another node.
   */
  receive(message: Message, delivery: Delivery): boolean {
    const { memberlist, detector } = this.deps
    if (!this.#isAuthentic(message, delivery.from)) {
      this.#drop('signature', delivery)
      return false
    }

    const member = memberlist.getOrAdd(message.peer)
    const isFromAuthor = delivery.from === message.peer
    if (isFromAuthor) detector.onMessage(member)

    // A message that a third node relays in a sync may be old. Such a message counts as evidence
    // that its author is alive only if the relaying node also says when it last heard from the
    // author (`aliveAt`).
    const isRelayedCopy = delivery.via === 'sync' && !isFromAuthor
    if (!isRelayedCopy) this.receiveHead(member, message, { from: delivery.from })
    else if (delivery.aliveAt !== undefined) this.receiveHead(member, message, delivery)

    const isQueued = this.#inbox.add(member, this.#apply(member, message, delivery))
    if (!isQueued) this.#drop('limit', delivery)
    return true
  }

  /**
   * Passes the head of a verified message to the failure detector, as evidence that the author is
   * alive. A head with an outdated heartbeat number is ignored.
   */
  receiveHead(member: OtherMember, head: Head, evidence: HeartbeatSource): void {
    const { detector, network } = this.deps
    const { feed, health } = member
    const isRelayed = evidence.aliveAt !== undefined

    // Normally only a higher heartbeat number is new evidence that the member is alive. But also
    // accept the current number again if another node relays it in a sync, because that node may
    // have heard from the member more recently than this node has.
    const isNew = head.heartbeat > health.heartbeat
    const isRepeated = isRelayed && head.heartbeat === health.heartbeat
    if (!isNew && !isRepeated) return

    // If a third node has relayed a higher heartbeat number for this member than the one in this
    // message, the member may have been restored from a snapshot, and the relayed entries may no
    // longer be true. Accepting the heartbeat would activate the member's feed, so ignore it unless
    // the feed is already active.
    if (!feed.isActive && head.heartbeat < feed.newestRelayedHeartbeat) return
    if (isRelayed && isLiveNeighbour(member)) return

    // A neighbour has delivered a member's heartbeat in a sync, after gossip failed to deliver it.
    // That neighbour may be the only route to the member's part of the cluster, so add the
    // neighbour to the gossipsub mesh.
    if (isRelayed && isNew && detector.isHeartbeatLate(member)) network.graft(evidence.from)

    feed.recordAnnouncement(head)
    detector.onHeartbeat(member, head, evidence)
  }

  #isAuthentic(message: Message, neighbour: string): boolean {
    const ownFeed = this.deps.memberlist.self.feed
    // Reject messages that claim to be from this node. A neighbour skips the signature check when a
    // message comes directly from its author, so it would accept a forgery that this node
    // forwarded.
    if (message.peer === ownFeed.peer) return false
    // A message delivered by its author needs no signature check, because the connection handshake
    // has already authenticated that peer.
    if (message.peer === neighbour) return true

    return ownFeed.identity.verify(message.peer, Head.encode(message), message.signature)
  }

  *#apply(member: OtherMember, message: Message, delivery: Delivery): Work {
    const { from, via } = delivery
    const { memberlist, replica, entryLimit, events } = this.deps
    // Skip the message if its author was removed from the memberlist while the message was queued,
    // for example because a new incarnation has replaced it.
    if (memberlist.find(member.peer) !== member) return

    if (via === 'sync' && from !== member.peer) {
      const { feed } = member
      feed.newestRelayedHeartbeat = Math.max(feed.newestRelayedHeartbeat, message.heartbeat)
      // Ignore a third node's copy of a neighbour's feed if this node already has all of that
      // neighbour's updates. Any extra updates in the copy may date from before the neighbour was
      // restored from a snapshot.
      if (isLiveNeighbour(member) && feed.isActive && feed.isComplete) return
      feed.entryCount = message.entries
    }

    const isTooLarge = entryLimit.isTooLarge(member)
    if (isTooLarge !== member.feed.isIgnored) replica.setIgnored(member, isTooLarge)
    if (isTooLarge) return this.#drop('limit', delivery)

    const result = yield* replica.apply(member, message, delivery)
    if (result === 'wrong-hash') this.#drop('hash', delivery)
    if (result === 'malformed') this.#drop('undecodable', delivery)
    if (member.feed.isComplete || this.#inbox.hasMore(member)) return

    // Some of the member's updates are still missing, so request a sync. If the message came
    // through gossip, ask the neighbour that delivered it. If it came through a sync, ask the
    // member itself, because no other node is sure to have more. If the member is not connected,
    // the sync is requested again at its next heartbeat.
    if (via === 'gossip') events.emit({ type: 'sync-wanted', peer: from, trigger: 'gap' })
    else if (member.isConnected) {
      events.emit({ type: 'sync-wanted', peer: member.peer, trigger: 'gap' })
    }
  }

  #drop(reason: DropReason, { from }: Delivery): void {
    const { memberlist, telemetry } = this.deps
    telemetry.onDrop(reason, memberlist.labelOf(from))
  }
}

const isLiveNeighbour = ({ isConnected, status }: OtherMember): boolean =>
  isConnected && status === 'alive'
