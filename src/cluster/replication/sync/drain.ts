/**
 * Back-pressure for bulk writes. A feed has one order, so a lamp waits behind all earlier changes
 * of its node. On a narrow link that can take long, unless the writer waits for the link.
 *
 * - A far neighbour fetches large commits itself. A sync tells whether it has them.
 * - A near neighbour gets them by gossip. A ping waits in the same queue, and costs far less.
 * - A far member behind a relay cannot be asked, so it gets the time that a narrow link needs.
 */
import { setMaxListeners } from 'node:events'
import { sleep, settledOrAborted, type Clock } from '../../environment.ts'
import type { FailureDetector } from '../../membership/liveness/failure-detector.ts'
import type { Member } from '../../membership/member.ts'
import type { Memberlist } from '../../membership/memberlist.ts'
import type { Network } from '../../network/network.ts'
import type { Gossip } from '../gossip.ts'
import { feedLengthIn, type SyncClient } from './client.ts'

/** A neighbour that needs longer is not waited for during `excusedMs`. */
const drainTimeoutMs = 3000
const exemptionMs = 60_000

/** The pause before a neighbour is looked at again. */
const pollIntervalMs = { near: 2, far: 40 }

/** Less than this since the last wait delays no lamp on a near link. */
const negligibleBacklog = { changes: 100, bytes: 16 * 1024 }

/** Three quarters of 512 kbit/s. */
const relayedBytesPerMs = 48

export interface DrainDependencies {
  readonly memberlist: Memberlist
  readonly detector: Pick<FailureDetector, 'farMembers'>
  readonly gossip: Pick<Gossip, 'commitAll' | 'wanBytes'>
  readonly syncClient: Pick<SyncClient, 'syncFeeds'>
  readonly network: Pick<Network, 'greet'>
  readonly clock: Clock
}

export class Drain {
  readonly #exemptUntil = new WeakMap<Member, number>()
  /** When the last ping to each near neighbour was sent, until its ack arrives. */
  readonly #pingedAt = new WeakMap<Member, number>()
  /** Each controller ends a wait that is under way. */
  readonly #activeWaits = new Set<AbortController>()
  /** The bytes that gossip had sent at the last wait, and when a relayed member has them. */
  #lastWait = { bytes: 0, until: Number.NEGATIVE_INFINITY }

  constructor(private readonly deps: DrainDependencies) {}

  stop(): void {
    for (const controller of this.#activeWaits) controller.abort()
  }

  /** Resolves when no link has a long queue of this node's changes, or after `waitMaxMs`. */
  async wait(): Promise<void> {
    const { memberlist, gossip, clock } = this.deps
    if (this.#canSkipWait()) return
    gossip.commitAll()

    const controller = new AbortController()
    // Node.js would warn the application when many neighbours are awaited.
    setMaxListeners(0, controller.signal)
    const cancelTimeout = clock.after(drainTimeoutMs, () => controller.abort())
    this.#activeWaits.add(controller)

    const isExempt = (member: Member): boolean =>
      clock.now() < (this.#exemptUntil.get(member) ?? Number.NEGATIVE_INFINITY)
    const awaited = memberlist.live().filter((member) => member.isConnected && !isExempt(member))
    const waits = awaited.map((member) => this.#waitFor(member, controller.signal))
    await Promise.all([...waits, this.#waitForRelayed(controller.signal)])

    cancelTimeout()
    this.#activeWaits.delete(controller)
  }

  onAck(member: Member, roundTripMs: number): void {
    const pingedAt = this.#pingedAt.get(member)
    if (pingedAt === undefined) return

    // The ack can be that of an earlier ping of the failure detector.
    const sentAt = Math.ceil(this.deps.clock.now() - roundTripMs)
    if (sentAt >= Math.floor(pingedAt)) this.#pingedAt.delete(member)
  }

  onDisconnect(member: Member): void {
    this.#pingedAt.delete(member)
  }

  #canSkipWait(): boolean {
    const { memberlist, detector, gossip } = this.deps
    const hasFewChanges = memberlist.self.feed.pendingChangeCount < negligibleBacklog.changes
    const hasFewBytes = gossip.wanBytes - this.#lastWait.bytes < negligibleBacklog.bytes
    return hasFewChanges && hasFewBytes && detector.farMembers().length === 0
  }

  async #waitFor(member: Member, signal: AbortSignal): Promise<void> {
    if (member.health.link?.isNear === true) await this.#waitForNear(member, signal)
    else await settledOrAborted([this.#waitForFar(member, signal)], signal)

    if (signal.aborted) this.#exemptUntil.set(member, this.deps.clock.now() + exemptionMs)
  }

  /** Waits only for the ping of the last call, so that on a LAN both nodes work at the same time. */
  async #waitForNear(member: Member, signal: AbortSignal): Promise<void> {
    const { network, clock } = this.deps
    while (this.#pingedAt.has(member) && !signal.aborted) {
      await sleep(clock, pollIntervalMs.near, signal)
    }
    if (network.greet === undefined || !member.isConnected) return

    this.#pingedAt.set(member, clock.now())
    network.greet(member.peer)
  }

  async #waitForFar(member: Member, signal: AbortSignal): Promise<void> {
    const { memberlist, syncClient, clock } = this.deps
    const { peer, length } = memberlist.self.feed

    while (member.isConnected && !signal.aborted) {
      const result = await syncClient.syncFeeds(member.peer, 'drain')
      if (result.kind === 'completed' && feedLengthIn(result.header, peer) >= length) return
      await sleep(clock, pollIntervalMs.far, signal)
    }
  }

  async #waitForRelayed(signal: AbortSignal): Promise<void> {
    const { detector, gossip, clock } = this.deps
    const now = clock.now()
    const bytes = gossip.wanBytes
    const deliveredAt = this.#lastWait.until + (bytes - this.#lastWait.bytes) / relayedBytesPerMs

    const isRelayed = ({ status, isConnected }: Member): boolean =>
      status === 'alive' && !isConnected
    const mustWait = deliveredAt > now && detector.farMembers().some(isRelayed)
    const waitMs = mustWait ? Math.min(deliveredAt - now, drainTimeoutMs) : 0
    this.#lastWait = { bytes, until: now + waitMs }
    if (mustWait) await sleep(clock, waitMs, signal)
  }
}
