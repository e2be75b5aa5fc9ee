/**
 * Back-pressure for bulk writes. A feed has one order, so a lamp waits behind all earlier changes
 * of its node. On a WAN link that can take long, unless the writer waits for the link.
 */
import { pause, type Clock } from '../../environment.ts'
import type { Member } from '../../membership/member.ts'
import type { Memberlist } from '../../membership/memberlist.ts'
import type { Gossip } from '../gossip.ts'
import type { SyncClient } from './client.ts'

/** A neighbour that needs longer is not waited for during `excusedMs`. */
const waitMaxMs = 3000
const excusedMs = 60_000

/** Between two questions to one neighbour. */
const pauseMs = 40

export interface DrainParts {
  readonly memberlist: Memberlist
  readonly gossip: Pick<Gossip, 'commitAll'>
  readonly client: Pick<SyncClient, 'ownLengthAt'>
  readonly clock: Clock
}

export class Drain {
  readonly #parts: DrainParts
  readonly #excusedUntil = new WeakMap<Member, number>()

  constructor(parts: DrainParts) {
    this.#parts = parts
  }

  /** Resolves when the far neighbours have the changes so far, or have had their time. */
  async wait(): Promise<void> {
    const { memberlist, gossip, clock } = this.#parts
    const isExcused = (member: Member): boolean =>
      clock.now() < (this.#excusedUntil.get(member) ?? Number.NEGATIVE_INFINITY)
    const awaited = memberlist.farNeighbours().filter((member) => !isExcused(member))
    if (awaited.length === 0) return

    gossip.commitAll()
    const { length } = memberlist.self.feed
    await Promise.all(awaited.map((member) => this.#waitFor(member, length)))
  }

  async #waitFor(member: Member, length: number): Promise<void> {
    const { clock } = this.#parts
    const over = new AbortController()
    const timeUp = pause(clock, waitMaxMs, over.signal).then(() => 'late')

    const outcome = await Promise.race([this.#askUntil(member, length, over.signal), timeUp])
    over.abort()
    if (outcome === 'late') this.#excusedUntil.set(member, clock.now() + excusedMs)
  }

  async #askUntil(member: Member, length: number, over: AbortSignal): Promise<void> {
    const { client, clock } = this.#parts
    while (member.isConnected && !over.aborted) {
      const theirs = await client.ownLengthAt(member.peer).catch(() => 0)
      if (theirs >= length) return
      await pause(clock, pauseMs, over)
    }
  }
}
