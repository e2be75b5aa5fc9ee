/**
 * A node that stops may be the only one with a lasting value. To have published it is not enough:
 * a large commit is only announced, and a receiver skips updates that follow a gap. So the node
 * stays until others confirm that they have fetched it.
 */
import { setMaxListeners } from 'node:events'
import {
  maxTimerDelayMs,
  every,
  sleep,
  settledOrAborted,
  type Cancel,
  type Clock,
} from '../../environment.ts'
import type { Seeds } from '../../membership/connectivity/seeds.ts'
import { isLive } from '../../membership/liveness/health.ts'
import type { Member } from '../../membership/member.ts'
import type { Memberlist } from '../../membership/memberlist.ts'
import type { Gossip } from '../gossip.ts'
import type { LastingValues } from '../lasting/lasting-values.ts'
import { ChecksumHistory } from './checksum-history.ts'
import { feedLengthIn, type SyncClient } from './client.ts'
import type { Acknowledgements } from './acknowledgements.ts'

/** A neighbour gets this time to fetch what it lacks, before it is asked again. */
const retryDelayMs = 50

/** How often the confirmations are counted, and the checksums are sampled. */
const pollIntervalMs = 5

export interface HandoffDependencies {
  readonly memberlist: Memberlist
  readonly seeds: Pick<Seeds, 'all' | 'isInFirstDial'>
  readonly gossip: Pick<Gossip, 'commitAll'>
  readonly lasting: Pick<LastingValues, 'registers'>
  readonly syncClient: Pick<SyncClient, 'sync' | 'syncFeeds' | 'firstSyncAt'>
  readonly acks: Acknowledgements
  readonly readiness: { readonly hasJoined: boolean }
  readonly settings: { readonly mdns?: boolean }
  readonly clock: Clock
}

/** All steps together take at most `maxMs`. Call `end` after the last one. */
export class Handoff {
  readonly #abortController = new AbortController()
  readonly #cancelTimeout: Cancel

  constructor(
    private readonly deps: HandoffDependencies,
    timeoutMs: number,
  ) {
    this.#cancelTimeout = deps.clock.after(Math.min(timeoutMs, maxTimerDelayMs), () =>
      this.#abortController.abort(),
    )
    // Node.js would warn the application when many neighbours are awaited.
    setMaxListeners(0, this.#abortController.signal)
  }

  /** Whether writes of this run still have to reach a node that this one can expect to reach. */
  get hasWritesToHandOff(): boolean {
    const { memberlist, acks } = this.deps
    const neighbours = memberlist.neighbours()
    if (neighbours.length === 0) return acks.unacknowledgedCount > 0 && this.#expectsNeighbour()

    // One server is enough, since anti-entropy does the rest. A temporary node may be stopping too.
    const upToDate = neighbours.filter((member) => this.#hasAcknowledgedAll(member))
    if (upToDate.some(({ description }) => description?.isTemporary === false)) return false
    return neighbours.some((member) => member.status !== 'left' && !upToDate.includes(member))
  }

  /** How many writes of this run no other node has confirmed, although there should be one. */
  get strandedWriteCount(): number {
    const { memberlist, seeds, acks, readiness, settings } = this.deps
    const others = memberlist.others()
    if (others.some((member) => this.#hasAcknowledgedAll(member))) return 0

    // A server that has left can return, but never gets the writes of a temporary node.
    const isTemporary = ({ description }: Member): boolean => description?.isTemporary !== false
    if (isTemporary(memberlist.self) && !others.every(isTemporary)) return acks.unacknowledgedCount

    // A node cannot know that it is alone until discovery has had its time.
    const isDiscovering = settings.mdns !== false && !readiness.hasJoined
    const isLastNode =
      others.length === 0
        ? !isDiscovering && seeds.all.every(({ peer }) => peer === memberlist.self.peer)
        : others.every(({ status }) => status === 'left')
    return isLastNode ? 0 : acks.unacknowledgedCount
  }

  /** Resolves when each neighbour has the lasting values that this node has now, whoever wrote them. */
  async handOffValues(): Promise<void> {
    const { memberlist, gossip, lasting, clock } = this.deps
    gossip.commitAll()
    const { length } = memberlist.self.feed
    const history = new ChecksumHistory(lasting.registers)
    const cancelSampling = every(clock, pollIntervalMs, () => history.sample())

    const transfers = memberlist
      .neighbours()
      .map((member) => this.#handOffTo(member, length, history))
    await settledOrAborted(transfers, this.#abortController.signal)
    cancelSampling()
  }

  /** Resolves when this node owes no more writes. */
  async handOffWrites(): Promise<void> {
    const { memberlist, clock } = this.deps
    const awaitingAck = new Set<Member>()

    while (this.hasWritesToHandOff && !this.#abortController.signal.aborted) {
      for (const member of memberlist.neighbours()) {
        if (awaitingAck.has(member) || this.#hasAcknowledgedAll(member)) continue
        awaitingAck.add(member)
        void this.#requestAck(member).then(() => awaitingAck.delete(member))
      }
      await sleep(clock, pollIntervalMs, this.#abortController.signal)
    }
  }

  /** A published goodbye can get lost, and the node would be missed as dead. A sync repeats it. */
  async repeatGoodbye(): Promise<void> {
    const { memberlist, syncClient } = this.deps
    if (this.#abortController.signal.aborted) return

    const syncs = memberlist.neighbours().map(({ peer }) => syncClient.sync(peer, 'hand-over'))
    await settledOrAborted(syncs, this.#abortController.signal)
  }

  end(): void {
    this.#cancelTimeout()
    this.#abortController.abort()
  }

  #hasAcknowledgedAll(member: Member): boolean {
    return this.deps.acks.hasAcknowledgedAll(member)
  }

  /** A member can reconnect, and a node that has just started can still be dialling. */
  #expectsNeighbour(): boolean {
    const { memberlist, seeds, syncClient } = this.deps
    if (syncClient.firstSyncAt !== undefined) return memberlist.others().some(isLive)

    const isDialled = ({ status, contact }: Member): boolean =>
      status === 'unheard' && contact.attempts.failures === 0
    return seeds.isInFirstDial([memberlist.self.peer]) || memberlist.others().some(isDialled)
  }

  async #requestAck({ peer }: Member): Promise<void> {
    const { gossip, syncClient, clock } = this.deps
    gossip.commitAll()
    await syncClient.syncFeeds(peer, 'hand-over')
    await sleep(clock, retryDelayMs, this.#abortController.signal)
  }

  async #handOffTo(member: Member, feedLength: number, history: ChecksumHistory): Promise<void> {
    const { memberlist, syncClient, clock } = this.deps

    while (
      !this.#abortController.signal.aborted &&
      member.isConnected &&
      member.status === 'alive'
    ) {
      const result = await syncClient.sync(member.peer, 'hand-over')
      if (result.kind === 'completed') {
        const { header } = result
        history.recordResponse(member, header)
        const hasFeed = feedLengthIn(header, memberlist.self.peer) >= feedLength
        if (hasFeed && history.isMatchedBy(member)) return
      }
      await sleep(clock, retryDelayMs, this.#abortController.signal)
    }
  }
}
