/**
 * Back-pressure for bulk writes. A node's changes are delivered in order, so an urgent change, such
 * as a ringing phone, queues behind all earlier changes. On a slow link that delay can be long.
 * Code that writes many keys therefore calls `Drain.wait` after each batch, to let the other nodes
 * catch up.
 *
 * How this node waits depends on the receiving member:
 *
 * - A far neighbour fetches large batches itself. A sync shows whether it has them yet.
 * - A near neighbour receives the batches through gossip. A ping queues behind the batch, so the
 *   reply shows that the batch has arrived. That is much cheaper than a sync.
 * - A far member that is not a neighbour cannot be asked, so this node waits as long as a slow link
 *   would need.
 */
import { allSettledOrAborted } from '../../basics/abort.ts'
import { sleep, type Clock } from '../../basics/clock.ts'
import type { FailureDetector } from '../../membership/liveness/failure-detector.ts'
import type { Member } from '../../membership/member.ts'
import type { Memberlist } from '../../membership/memberlist.ts'
import type { Network } from '../../network/network.ts'
import type { Gossip } from '../gossip.ts'
import { feedLengthIn, type SyncClient } from './client.ts'

/**
 * The longest time that a bulk write waits for a neighbour to catch up. After a timeout, that
 * neighbour is not waited for during the next `exemptionMs`, so that one slow link cannot stall the
 * write.
 */
const drainTimeoutMs = 3000
const exemptionMs = 60_000

/** The delay between two checks of whether a neighbour has caught up. */
const pollIntervalMs = { near: 2, far: 40 }

/**
 * A backlog of outgoing changes that is too small to cause a noticeable delay on a LAN. If no
 * member is far, `wait` returns immediately when fewer than `changes` are pending and fewer than
 * `bytes` were gossiped since it last waited.
 */
const negligibleBacklog = { changes: 100, bytes: 16 * 1024 }

/**
 * The bandwidth assumed for a far member that is reachable only through a relay, and so cannot be
 * asked for its progress: three quarters of 512 kbit/s.
 */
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
  /**
   * For each near neighbour, when this node sent the ping that checks whether the neighbour has
   * caught up. The neighbour's reply removes the entry.
   */
  readonly #pingedAt = new WeakMap<Member, number>()
  /** The abort controllers of the running `wait` calls, so that `stop` can end them. */
  readonly #activeWaits = new Set<AbortController>()
  /**
   * How many bytes gossip had sent at the last call of `wait`, and the estimated time by which they
   * reach the members that are not neighbours.
   */
  #relayProgress = { bytes: 0, until: Number.NEGATIVE_INFINITY }

  constructor(private readonly deps: DrainDependencies) {}

  stop(): void {
    for (const controller of this.#activeWaits) controller.abort()
  }

  /**
   * Waits until no link has a long queue of this node's changes, but at most `drainTimeoutMs`. A
   * near neighbour may still be one batch behind. Neighbours that recently ran into the timeout are
   * not waited for.
   */
  async wait(): Promise<void> {
    const { memberlist, gossip, clock } = this.deps
    if (this.#canSkipWait()) return
    gossip.commitAll()

    const controller = new AbortController()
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

    // This class pings a neighbour after a batch of writes, to learn when the batch has arrived.
    // The failure detector sends pings too, and the reply to one of its earlier pings proves
    // nothing about the batch. Work out when the answered ping was sent, and ignore the reply if
    // that was before this class sent its own.
    const sentAt = Math.ceil(this.deps.clock.now() - roundTripMs)
    if (sentAt >= Math.floor(pingedAt)) this.#pingedAt.delete(member)
  }

  onDisconnect(member: Member): void {
    this.#pingedAt.delete(member)
  }

  #canSkipWait(): boolean {
    const { memberlist, detector, gossip } = this.deps
    const hasFewChanges = memberlist.self.feed.pendingChangeCount < negligibleBacklog.changes
    const hasFewBytes = gossip.wanBytes - this.#relayProgress.bytes < negligibleBacklog.bytes
    return hasFewChanges && hasFewBytes && detector.farMembers().length === 0
  }

  async #waitFor(member: Member, signal: AbortSignal): Promise<void> {
    if (member.health.timing?.isNear === true) await this.#waitForNear(member, signal)
    else await allSettledOrAborted([this.#waitForFar(member, signal)], signal)

    if (signal.aborted) this.#exemptUntil.set(member, this.deps.clock.now() + exemptionMs)
  }

  /**
   * Waits until a near neighbour has received the previous batch of writes, which its reply to the
   * ping sent after that batch shows. Then sends a ping after the current batch. Staying one batch
   * ahead lets this node prepare the next batch while the neighbour applies the current one.
   */
  async #waitForNear(member: Member, signal: AbortSignal): Promise<void> {
    const { network, clock } = this.deps
    while (this.#pingedAt.has(member) && !signal.aborted) {
      await sleep(clock, pollIntervalMs.near, signal)
    }
    if (!member.isConnected) return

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
    const deliveredAt =
      this.#relayProgress.until + (bytes - this.#relayProgress.bytes) / relayedBytesPerMs

    const isRelayed = ({ status, isConnected }: Member): boolean =>
      status === 'alive' && !isConnected
    const mustWait = deliveredAt > now && detector.farMembers().some(isRelayed)
    const waitMs = mustWait ? Math.min(deliveredAt - now, drainTimeoutMs) : 0
    this.#relayProgress = { bytes, until: now + waitMs }
    if (mustWait) await sleep(clock, waitMs, signal)
  }
}
