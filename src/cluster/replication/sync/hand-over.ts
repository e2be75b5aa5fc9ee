/**
 * A node that stops may be the only one with a lasting value. To have published it is not enough:
 * a large commit is only announced, and a receiver skips updates that follow a gap. So the node
 * stays until others confirm that they have fetched it.
 */
import { setMaxListeners } from 'node:events'
import {
  delayMaxMs,
  every,
  pause,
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
import { lengthIn, type SyncClient } from './client.ts'
import type { Receipts } from './receipts.ts'

/** A neighbour gets this time to fetch what it lacks, before it is asked again. */
const pauseMs = 50

/** How often the confirmations are counted, and the checksums are sampled. */
const lookMs = 5

export interface HandOverParts {
  readonly memberlist: Memberlist
  readonly seeds: Pick<Seeds, 'all' | 'isInFirstDial'>
  readonly gossip: Pick<Gossip, 'commitAll'>
  readonly lasting: Pick<LastingValues, 'registers'>
  readonly client: Pick<SyncClient, 'sync' | 'syncFeeds' | 'firstSyncAt'>
  readonly receipts: Receipts
  readonly readiness: { readonly hasJoined: boolean }
  readonly settings: { readonly mdns?: boolean }
  readonly clock: Clock
}

/** All steps together take at most `maxMs`. Call `end` after the last one. */
export class HandOver {
  readonly #over = new AbortController()
  readonly #cancelTimeout: Cancel

  constructor(
    private readonly parts: HandOverParts,
    maxMs: number,
  ) {
    this.#cancelTimeout = parts.clock.after(Math.min(maxMs, delayMaxMs), () => this.#over.abort())
    // Node.js would warn the application when many neighbours are awaited.
    setMaxListeners(0, this.#over.signal)
  }

  /** Whether writes of this run still have to reach a node that this one can expect to reach. */
  get owesWrites(): boolean {
    const { memberlist, receipts } = this.parts
    const neighbours = memberlist.neighbours()
    if (neighbours.length === 0) return receipts.unconfirmedCount > 0 && this.#expectsNeighbour()

    // One server is enough, since anti-entropy does the rest. A temporary node may be stopping too.
    const served = neighbours.filter((member) => this.#hasWrites(member))
    if (served.some(({ description }) => description?.isTemporary === false)) return false
    return neighbours.some((member) => member.status !== 'left' && !served.includes(member))
  }

  /** How many writes of this run no other node has confirmed, although there should be one. */
  get strandedCount(): number {
    const { memberlist, seeds, receipts, readiness, settings } = this.parts
    const others = memberlist.others()
    if (others.some((member) => this.#hasWrites(member))) return 0

    // A server that has left can return, but never gets the writes of a temporary node.
    const isTemporary = ({ description }: Member): boolean => description?.isTemporary !== false
    if (isTemporary(memberlist.self) && !others.every(isTemporary)) return receipts.unconfirmedCount

    // A node cannot know that it is alone until discovery has had its time.
    const isDiscovering = settings.mdns !== false && !readiness.hasJoined
    const isLast =
      others.length === 0
        ? !isDiscovering && seeds.all.every(({ peer }) => peer === memberlist.self.peer)
        : others.every(({ status }) => status === 'left')
    return isLast ? 0 : receipts.unconfirmedCount
  }

  /** Resolves when each neighbour has the lasting values that this node has now, whoever wrote them. */
  async passOnValues(): Promise<void> {
    const { memberlist, gossip, lasting, clock } = this.parts
    gossip.commitAll()
    const { length } = memberlist.self.feed
    const history = new ChecksumHistory(lasting.registers)
    const cancelSampling = every(clock, lookMs, () => history.sample())

    const transfers = memberlist
      .neighbours()
      .map((member) => this.#passOnTo(member, length, history))
    await settledOrAborted(transfers, this.#over.signal)
    cancelSampling()
  }

  /** Resolves when this node owes no more writes. */
  async passOnWrites(): Promise<void> {
    const { memberlist, clock } = this.parts
    const asking = new Set<Member>()

    while (this.owesWrites && !this.#over.signal.aborted) {
      for (const member of memberlist.neighbours()) {
        if (asking.has(member) || this.#hasWrites(member)) continue
        asking.add(member)
        void this.#askForReceipt(member).then(() => asking.delete(member))
      }
      await pause(clock, lookMs, this.#over.signal)
    }
  }

  /** A published goodbye can get lost, and the node would be missed as dead. A sync repeats it. */
  async repeatGoodbye(): Promise<void> {
    const { memberlist, client } = this.parts
    if (this.#over.signal.aborted) return

    const syncs = memberlist.neighbours().map(({ peer }) => client.sync(peer, 'hand-over'))
    await settledOrAborted(syncs, this.#over.signal)
  }

  end(): void {
    this.#cancelTimeout()
    this.#over.abort()
  }

  #hasWrites(member: Member): boolean {
    return this.parts.receipts.hasConfirmedAll(member)
  }

  /** A member can reconnect, and a node that has just started can still be dialling. */
  #expectsNeighbour(): boolean {
    const { memberlist, seeds, client } = this.parts
    if (client.firstSyncAt !== undefined) return memberlist.others().some(isLive)

    const isDialled = ({ status, contact }: Member): boolean =>
      status === 'unheard' && contact.attempts.failures === 0
    return seeds.isInFirstDial([memberlist.self.peer]) || memberlist.others().some(isDialled)
  }

  async #askForReceipt({ peer }: Member): Promise<void> {
    const { gossip, client, clock } = this.parts
    gossip.commitAll()
    await client.syncFeeds(peer, 'hand-over')
    await pause(clock, pauseMs, this.#over.signal)
  }

  async #passOnTo(member: Member, feedLength: number, history: ChecksumHistory): Promise<void> {
    const { memberlist, client, clock } = this.parts

    while (!this.#over.signal.aborted && member.isConnected && member.status === 'alive') {
      const result = await client.sync(member.peer, 'hand-over')
      if (result.kind === 'completed') {
        const { header } = result
        history.recordResponse(member, header)
        const hasFeed = lengthIn(header, memberlist.self.peer) >= feedLength
        if (hasFeed && history.isMatchedBy(member)) return
      }
      await pause(clock, pauseMs, this.#over.signal)
    }
  }
}
