/**
 * Gossip: this node publishes the new updates of its feed under a signed head, through gossipsub.
 * It hands the messages of others to the receiver, and decides which of them gossipsub forwards.
 */
import { sleep, type Cancel, type Clock } from '../environment.ts'
import type { EventSink } from '../event-queue.ts'
import { compress } from '../feed/codec.ts'
import { GossipMessage, type Goodbye, type Message } from '../feed/messages.ts'
import { commitLimits, type OwnFeed, type LivenessFields } from '../feed/own-feed.ts'
import type { FailureDetector } from '../membership/liveness/failure-detector.ts'
import type { Memberlist } from '../membership/memberlist.ts'
import type { Network } from '../network/network.ts'
import type { ReplicationEvent } from './events.ts'
import { PublishRateLimiter } from './rate-limiter.ts'
import type { Receiver } from './receiver.ts'

/** A turn of the event loop that brings this many changes is part of a burst. */
const minBurstChanges = 100

/**
 * A larger message is published without its updates. Each receiver fetches them at its own pace,
 * and across a WAN link compressed.
 */
const maxMessageBytes = { near: 256 * 1024, far: 16 * 1024 }

/**
 * Once a backlog of changes has put this much into gossip, its remaining commits are published
 * without their updates too. Gossipsub has no back-pressure: it aborts the stream to a neighbour
 * whose 4 MB buffer is full, and all messages in that buffer are lost, including a goodbye.
 */
const maxBacklogBytes = 1024 * 1024

type GossipPhase =
  | { readonly kind: 'preparing' }
  | { readonly kind: 'publishing' }
  /** The last sync responses must repeat the goodbye, or they would pass for a return. */
  | { readonly kind: 'stopped'; readonly goodbye: Goodbye | undefined }

export interface GossipDependencies {
  readonly memberlist: Memberlist
  readonly detector: FailureDetector
  readonly receiver: Receiver
  readonly network: Pick<Network, 'publish'>
  readonly clock: Clock
  readonly events: EventSink<ReplicationEvent>
}

export class Gossip {
  /** About how many bytes the messages so far have put on the WAN link of each far member. */
  wanBytes = 0
  readonly #ownFeed: OwnFeed
  readonly #rateLimiter = new PublishRateLimiter()
  #phase: GossipPhase = { kind: 'preparing' }
  #isCommitScheduled = false
  /** The size of the commits since the last one that left no changes waiting. */
  #backlogBytes = 0
  /** Another node suspects this one, and the next message refutes that. */
  #isRefuting = false
  #cancelHeartbeat: Cancel = () => {}

  constructor(private readonly deps: GossipDependencies) {
    this.#ownFeed = deps.memberlist.self.feed
  }

  get isPublishing(): boolean {
    return this.#phase.kind === 'publishing'
  }

  /** Commits what was set before the start. Other nodes would otherwise switch to a part of it. */
  async prepare(): Promise<void> {
    while (this.#ownFeed.hasChanges) {
      this.#ownFeed.commit()
      await sleep(this.deps.clock, 0)
    }
  }

  start(): void {
    this.#phase = { kind: 'publishing' }
  }

  /** Publishes the last changes, and tells the other nodes whether this one will be back. */
  stop(goodbye: Goodbye): void {
    const wasPublishing = this.isPublishing
    this.commitAll()

    this.#phase = { kind: 'stopped', goodbye: wasPublishing ? goodbye : undefined }
    if (wasPublishing) this.#publish(this.#ownFeed.commit(this.#livenessFields()))
    this.#cancelHeartbeat()
  }

  /** A published message arrived. Returns whether the neighbours of this node need it from here. */
  onMessage(data: Uint8Array, from: string): boolean {
    const { memberlist, detector, receiver, events } = this.deps
    const { view, ...message } = GossipMessage.decode(data)
    if (!receiver.receive(message, { from, via: 'gossip' })) return false
    detector.onGossip(message, from)

    const member = memberlist.find(message.peer)
    if (member !== undefined && view !== undefined) {
      events.emit({ type: 'view-heard', member, view })
    }

    if (message.suspects.some(({ peer }) => peer === this.#ownFeed.peer)) {
      this.#isRefuting = true
      this.commitSoon()
    }
    return message.signature.length > 0 && memberlist.needsForwarding(message.connections)
  }

  /** Signs a new head for a sync, without publishing it. */
  signHead(): Message {
    return this.#ownFeed.signHead(this.#livenessFields())
  }

  /**
   * The first changes after a pause are published at the end of the current turn. The following
   * ones wait, and share a message.
   */
  commitSoon(): void {
    if (this.#isCommitScheduled || !this.isPublishing) return
    this.#isCommitScheduled = true

    const { clock } = this.deps
    const waitMs = this.#rateLimiter.waitMs(clock.now())
    if (waitMs <= 0) queueMicrotask(() => this.#commitAfterBurst(0))
    else clock.after(waitMs, () => this.#commitAfterBurst(0))
  }

  /** Publishes the waiting changes, or a heartbeat. */
  commit(): void {
    const { clock } = this.deps
    this.#isCommitScheduled = false
    if (!this.isPublishing) return

    this.#rateLimiter.onMessage(this.#ownFeed.pendingChangeCount, clock.now())
    this.#publish(this.#ownFeed.commit(this.#livenessFields()))

    if (this.#ownFeed.hasChanges) {
      this.#isCommitScheduled = true
      clock.after(0, () => this.#commitAfterBurst(0))
    }
  }

  /** Publishes all waiting changes at once, whatever the pace. */
  commitAll(): void {
    while (this.isPublishing && this.#ownFeed.hasChanges) this.commit()
  }

  /** Commits when a burst has ended or fills a message. Fewer messages take less CPU time. */
  #commitAfterBurst(previousCount: number): void {
    const count = this.#ownFeed.pendingChangeCount
    const isGrowing = count - previousCount >= minBurstChanges && count < commitLimits.changes
    if (isGrowing) this.deps.clock.after(0, () => this.#commitAfterBurst(count))
    else this.commit()
  }

  #livenessFields(): LivenessFields {
    const { memberlist, detector } = this.deps
    const suspects = detector.suspicions()
    // A suspicion and its refutation must reach every node, also where a connection is dead. All
    // nodes forward the messages of an author without connections.
    const isUrgent = this.#isRefuting || suspects.length > 0
    return {
      nextMs: memberlist.heartbeatMs,
      connections: isUrgent ? 0 : memberlist.neighbours().length,
      suspects,
      goodbye: this.#phase.kind === 'stopped' ? this.#phase.goodbye : undefined,
    }
  }

  /**
   * Every message is also a heartbeat. A separate one follows only if nothing else is published.
   */
  #publish(message: Message): void {
    const { memberlist, detector, network, clock } = this.deps
    const gossip = { view: memberlist.viewDigest, ...message }
    const encoded = GossipMessage.encode(gossip)
    const isTooLargeForWan =
      encoded.length > maxMessageBytes.far && detector.farMembers().length > 0
    this.wanBytes += isTooLargeForWan ? compress(encoded).length : encoded.length

    const isTooLarge = isTooLargeForWan || encoded.length > maxMessageBytes.near
    const includesUpdates = !isTooLarge && this.#backlogBytes < maxBacklogBytes
    this.#backlogBytes = this.#ownFeed.hasChanges ? this.#backlogBytes + encoded.length : 0
    network.publish(
      includesUpdates
        ? encoded
        : GossipMessage.encode({ ...gossip, first: gossip.length, updates: [] }),
    )
    this.#isRefuting = false

    this.#cancelHeartbeat()
    this.#cancelHeartbeat = clock.after(memberlist.heartbeatMs, () => this.commit())
  }
}
