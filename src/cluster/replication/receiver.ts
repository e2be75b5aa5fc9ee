/**
 * Takes the signed messages of other nodes, from gossip and from syncs. Their heads go to the
 * failure detector at once, and their updates to the replica in turn.
 *
 * A copy that another node passes on can be older or newer than what its author says:
 *
 * 1. A publishes RINGING with heartbeat 20, and C stores it.
 * 2. A's machine is restored from a snapshot with heartbeat 10, and connects with this node.
 * 3. C passes its copy on. It is the longer one, and its RINGING is no longer true.
 *
 * So the head of a connected author overrules all copies. If C comes first, A's lower heartbeat
 * does not activate the copy. A learns of heartbeat 20 in its next sync, and continues after it.
 */
import type { EventSink, Work } from '../event-queue.ts'
import { Head, type Message } from '../feed/messages.ts'
import type { Evidence, FailureDetector } from '../membership/liveness/failure-detector.ts'
import type { OtherMember } from '../membership/member.ts'
import type { Memberlist } from '../membership/memberlist.ts'
import type { Network } from '../network/network.ts'
import type { DropReason, Telemetry } from '../telemetry.ts'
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

  /** Resolves when the messages that have arrived so far are applied. */
  whenApplied(): Promise<unknown> {
    return this.#inbox.whenIdle()
  }

  /** Returns whether the message is a genuine one of another node. */
  receive(message: Message, delivery: Delivery): boolean {
    const { memberlist, detector } = this.deps
    if (!this.#isAuthentic(message, delivery.from)) {
      this.#drop('signature', delivery)
      return false
    }

    const member = memberlist.getOrAdd(message.peer)
    const isFromAuthor = delivery.from === message.peer
    if (isFromAuthor) detector.onMessage(member)

    // A copy that a sync passes on is evidence of life only with a date.
    const isRelayedCopy = delivery.via === 'sync' && !isFromAuthor
    if (!isRelayedCopy) this.receiveHead(member, message, { from: delivery.from })
    else if (delivery.date !== undefined) this.receiveHead(member, message, delivery)

    const isQueued = this.#inbox.add(member, this.#apply(member, message, delivery))
    if (!isQueued) this.#drop('limit', delivery)
    return true
  }

  /** Takes a genuine head as evidence of life, unless this node has better evidence. */
  receiveHead(member: OtherMember, head: Head, evidence: Evidence): void {
    const { detector, network } = this.deps
    const { feed, health } = member
    const isRelayed = evidence.date !== undefined

    // A sync may repeat the newest heartbeat, because it can bring a later date for it.
    const isNew = head.heartbeat > health.heartbeat
    const isRepeated = isRelayed && head.heartbeat === health.heartbeat
    if (!isNew && !isRepeated) return

    // A head that is older than the copy must not activate it: its machine can have been restored
    // from a snapshot.
    if (!feed.isActive && head.heartbeat < feed.newestRelayedHeartbeat) return
    if (isRelayed && isLiveNeighbour(member)) return

    // A sync has brought what gossip has not. So this link can be the only one between two groups.
    if (isRelayed && isNew && detector.isHeartbeatLate(member)) network.graft?.(evidence.from)

    feed.recordAnnouncement(head)
    detector.onHeartbeat(member, head, evidence)
  }

  #isAuthentic(message: Message, neighbour: string): boolean {
    const ownFeed = this.deps.memberlist.self.feed
    // Neighbours would take a message that this node forwards in its own name for genuine.
    if (message.peer === ownFeed.peer) return false
    // The connection has already proved the key of the neighbour itself.
    if (message.peer === neighbour) return true

    return ownFeed.identity.verify(message.peer, Head.encode(message), message.signature)
  }

  *#apply(member: OtherMember, message: Message, delivery: Delivery): Work {
    const { from, via } = delivery
    const { memberlist, replica, entryLimit, events } = this.deps
    // Its successor can have replaced the member while the message waited.
    if (memberlist.find(member.peer) !== member) return

    if (via === 'sync' && from !== member.peer) {
      const { feed } = member
      feed.newestRelayedHeartbeat = Math.max(feed.newestRelayedHeartbeat, message.heartbeat)
      // What others have beyond the news of the author can be from before its return to a snapshot.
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

    // After a sync only the author is sure to have more. Without a connection with it, its next
    // heartbeat leads to another sync.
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
