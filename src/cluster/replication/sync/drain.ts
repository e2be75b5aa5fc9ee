/**
 * Back-pressure for bulk writes. A feed has one order, so a lamp waits behind all earlier changes
 * of its node. On a narrow link that can take long, unless the writer waits for the link.
 *
 * - A far neighbour fetches large commits itself. A sync tells whether it has them.
 * - A near neighbour gets them by gossip. A ping waits in the same queue, and costs far less.
 * - A far member behind a relay cannot be asked, so it gets the time that a narrow link needs.
 */
import { setMaxListeners } from 'node:events'
import { pause, settledOrAborted, type Clock } from '../../environment.ts'
import type { FailureDetector } from '../../membership/liveness/failure-detector.ts'
import type { Member } from '../../membership/member.ts'
import type { Memberlist } from '../../membership/memberlist.ts'
import type { Network } from '../../network/network.ts'
import type { Gossip } from '../gossip.ts'
import { lengthIn, type SyncClient } from './client.ts'

/** A neighbour that needs longer is not waited for during `excusedMs`. */
const waitMaxMs = 3000
const excusedMs = 60_000

/** The pause before a neighbour is looked at again. */
const pauseMs = { near: 2, far: 40 }

/** Less than this since the last wait delays no lamp on a near link. */
const harmless = { changes: 100, bytes: 16 * 1024 }

/** Three quarters of 512 kbit/s. */
const relayedBytesPerMs = 48

export interface DrainParts {
  readonly memberlist: Memberlist
  readonly detector: Pick<FailureDetector, 'farMembers'>
  readonly gossip: Pick<Gossip, 'commitAll' | 'wanBytes'>
  readonly client: Pick<SyncClient, 'syncFeeds'>
  readonly network: Pick<Network, 'greet'>
  readonly clock: Clock
}

export class Drain {
  readonly #excusedUntil = new WeakMap<Member, number>()
  /** When the last ping to each near neighbour was sent, until its ack arrives. */
  readonly #pingedAt = new WeakMap<Member, number>()
  /** Each controller ends a wait that is under way. */
  readonly #waits = new Set<AbortController>()
  /** The bytes that gossip had sent at the last wait, and when a relayed member has them. */
  #last = { bytes: 0, until: Number.NEGATIVE_INFINITY }

  constructor(private readonly parts: DrainParts) {}

  stop(): void {
    for (const over of this.#waits) over.abort()
  }

  /** Resolves when no link has a long queue of this node's changes, or after `waitMaxMs`. */
  async wait(): Promise<void> {
    const { memberlist, gossip, clock } = this.parts
    if (this.#isNeedless()) return
    gossip.commitAll()

    const over = new AbortController()
    // Node.js would warn the application when many neighbours are awaited.
    setMaxListeners(0, over.signal)
    const cancelTimeout = clock.after(waitMaxMs, () => over.abort())
    this.#waits.add(over)

    const isExcused = (member: Member): boolean =>
      clock.now() < (this.#excusedUntil.get(member) ?? Number.NEGATIVE_INFINITY)
    const awaited = memberlist.live().filter((member) => member.isConnected && !isExcused(member))
    const waits = awaited.map((member) => this.#waitFor(member, over.signal))
    await Promise.all([...waits, this.#waitForRelayed(over.signal)])

    cancelTimeout()
    this.#waits.delete(over)
  }

  onAck(member: Member, roundTripMs: number): void {
    const pingedAt = this.#pingedAt.get(member)
    if (pingedAt === undefined) return

    // The ack can be that of an earlier ping of the failure detector.
    const sentAt = Math.ceil(this.parts.clock.now() - roundTripMs)
    if (sentAt >= Math.floor(pingedAt)) this.#pingedAt.delete(member)
  }

  onDisconnect(member: Member): void {
    this.#pingedAt.delete(member)
  }

  #isNeedless(): boolean {
    const { memberlist, detector, gossip } = this.parts
    const hasFewChanges = memberlist.self.feed.waitingCount < harmless.changes
    const hasFewBytes = gossip.wanBytes - this.#last.bytes < harmless.bytes
    return hasFewChanges && hasFewBytes && detector.farMembers().length === 0
  }

  async #waitFor(member: Member, over: AbortSignal): Promise<void> {
    if (member.health.link?.isNear === true) await this.#waitForNear(member, over)
    else await settledOrAborted([this.#waitForFar(member, over)], over)

    if (over.aborted) this.#excusedUntil.set(member, this.parts.clock.now() + excusedMs)
  }

  /** Waits only for the ping of the last call, so that on a LAN both nodes work at the same time. */
  async #waitForNear(member: Member, over: AbortSignal): Promise<void> {
    const { network, clock } = this.parts
    while (this.#pingedAt.has(member) && !over.aborted) await pause(clock, pauseMs.near, over)
    if (network.greet === undefined || !member.isConnected) return

    this.#pingedAt.set(member, clock.now())
    network.greet(member.peer)
  }

  async #waitForFar(member: Member, over: AbortSignal): Promise<void> {
    const { memberlist, client, clock } = this.parts
    const { peer, length } = memberlist.self.feed

    while (member.isConnected && !over.aborted) {
      const result = await client.syncFeeds(member.peer, 'drain')
      if (result.kind === 'completed' && lengthIn(result.header, peer) >= length) return
      await pause(clock, pauseMs.far, over)
    }
  }

  async #waitForRelayed(over: AbortSignal): Promise<void> {
    const { detector, gossip, clock } = this.parts
    const now = clock.now()
    const bytes = gossip.wanBytes
    const sentAt = this.#last.until + (bytes - this.#last.bytes) / relayedBytesPerMs

    const isRelayed = ({ status, isConnected }: Member): boolean =>
      status === 'alive' && !isConnected
    const isAwaited = sentAt > now && detector.farMembers().some(isRelayed)
    const waitMs = isAwaited ? Math.min(sentAt - now, waitMaxMs) : 0
    this.#last = { bytes, until: now + waitMs }
    if (isAwaited) await pause(clock, waitMs, over)
  }
}
