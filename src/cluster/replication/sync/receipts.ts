/**
 * Which lasting writes of this run the neighbours have. Gossip has no acknowledgements, but each
 * sync tells how much of the own feed the other side has.
 */
import type { OwnFeed } from '../../feed/own-feed.ts'
import type { Member } from '../../membership/member.ts'

/** A copy of the own feed with this length contains this many lasting writes. */
export interface Mark {
  readonly length: number
  readonly writeCount: number
}

export class Receipts {
  readonly #confirmedCounts = new WeakMap<Member, number>()
  #writeCount = 0
  /** The most writes that any member has confirmed. That member can be gone by now. */
  #confirmedMax = 0

  constructor(private readonly own: OwnFeed) {}

  /** How many writes no other node is known to have. */
  get unconfirmedCount(): number {
    return this.#writeCount - this.#confirmedMax
  }

  /** The present end of the own feed. It proves nothing while changes wait for their commit. */
  get mark(): Mark {
    return { length: this.own.length, writeCount: this.own.hasChanges ? 0 : this.#writeCount }
  }

  hasConfirmedAll(member: Member): boolean {
    return (this.#confirmedCounts.get(member) ?? 0) === this.#writeCount
  }

  onWrite(): void {
    this.#writeCount += 1
  }

  /** A member has told the length of its copy. `mark` is from the beginning of that sync. */
  onLength(member: Member, length: number, mark: Mark): void {
    if (length < mark.length) return

    const count = Math.max(this.#confirmedCounts.get(member) ?? 0, mark.writeCount)
    this.#confirmedCounts.set(member, count)
    this.#confirmedMax = Math.max(this.#confirmedMax, count)
  }
}
