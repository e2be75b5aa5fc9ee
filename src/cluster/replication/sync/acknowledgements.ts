/**
 * Which lasting writes of this run the neighbours have. Gossip has no acknowledgements, but each
 * sync tells how much of the own feed the other side has.
 */
import type { OwnFeed } from '../../feed/own-feed.ts'
import type { Member } from '../../membership/member.ts'

/** A copy of the own feed with this length contains this many lasting writes. */
export interface FeedPosition {
  readonly length: number
  readonly writeCount: number
}

export class Acknowledgements {
  /**
   * How many writes each member has confirmed.
   *
   * Invariant: no count exceeds `#confirmedMax`, or a stop would warn of writes that have arrived.
   */
  readonly #acknowledgedCounts = new WeakMap<Member, number>()
  /** The number of lasting writes since this node started. */
  #writeCount = 0
  /**
   * The most writes that any member has confirmed. That member can be gone by now.
   *
   * Invariant: it does not exceed `#writeCount`, or the next write would count as confirmed.
   */
  #maxAcknowledged = 0

  constructor(private readonly ownFeed: OwnFeed) {}

  /** How many writes no other node is known to have. */
  get unacknowledgedCount(): number {
    return this.#writeCount - this.#maxAcknowledged
  }

  /** The present end of the own feed. It proves nothing while changes wait for their commit. */
  get position(): FeedPosition {
    return {
      length: this.ownFeed.length,
      writeCount: this.ownFeed.hasChanges ? 0 : this.#writeCount,
    }
  }

  hasAcknowledgedAll(member: Member): boolean {
    return (this.#acknowledgedCounts.get(member) ?? 0) === this.#writeCount
  }

  onWrite(): void {
    this.#writeCount += 1
  }

  /** A member has told the length of its copy. `mark` is from the beginning of that sync. */
  onFeedLength(member: Member, length: number, position: FeedPosition): void {
    if (length < position.length) return

    const count = Math.max(this.#acknowledgedCounts.get(member) ?? 0, position.writeCount)
    this.#acknowledgedCounts.set(member, count)
    this.#maxAcknowledged = Math.max(this.#maxAcknowledged, count)
  }

  /** Describes each invariant of the fields that does not hold. Only tests call it. */
  *invariantViolations(members: readonly Member[]): Generator<string> {
    const max = this.#maxAcknowledged
    if (max > this.#writeCount) yield `${max} of ${this.#writeCount} writes are confirmed`

    for (const member of members) {
      const count = this.#acknowledgedCounts.get(member) ?? 0
      if (count > max) {
        yield `${member.peer} has confirmed ${count} writes, and the maximum is ${max}`
      }
    }
  }
}
