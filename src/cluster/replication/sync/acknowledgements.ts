/**
 * Tracks which of this process's lasting writes (which must outlive it) have reached other nodes.
 * Gossip has no acknowledgements, but each sync response reports how much of this node's feed (its
 * log of changes) the responder has.
 */
import type { OwnFeed } from '../../feed/own-feed.ts'
import type { Member } from '../../membership/member.ts'

/**
 * A point in this node's feed (its log of changes). A peer that has the first `length` updates has
 * received at least `writeCount` of the writes that need an acknowledgement.
 */
export interface FeedPosition {
  readonly length: number
  readonly writeCount: number
}

export class Acknowledgements {
  /**
   * How many lasting writes each member has acknowledged.
   *
   * Invariant: no count exceeds `#maxAcknowledged`. Otherwise a stop would warn about writes that
   * have in fact arrived.
   */
  readonly #acknowledgedCounts = new WeakMap<Member, number>()
  /** The number of lasting writes since this node started. */
  #writeCount = 0
  /**
   * The highest number of writes that any member has acknowledged, even one that is gone by now.
   *
   * Invariant: `#maxAcknowledged` does not exceed `#writeCount`. Otherwise the next write would be
   * treated as already acknowledged.
   */
  #maxAcknowledged = 0

  constructor(private readonly ownFeed: OwnFeed) {}

  /** The number of lasting writes that no other node has acknowledged. */
  get unacknowledgedCount(): number {
    return this.#writeCount - this.#maxAcknowledged
  }

  /**
   * The current length of this node's feed, and the number of tracked writes that it contains. That
   * number is unknown while changes are still waiting to be appended, so 0 is reported then.
   */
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

  /**
   * Handles a sync response in which a member reports having `length` updates of this node's feed.
   * If that reaches `position`, the writes up to there count as acknowledged. `position` must have
   * been read before the request was sent.
   */
  onFeedLength(member: Member, length: number, position: FeedPosition): void {
    if (length < position.length) return

    const count = Math.max(this.#acknowledgedCounts.get(member) ?? 0, position.writeCount)
    this.#acknowledgedCounts.set(member, count)
    this.#maxAcknowledged = Math.max(this.#maxAcknowledged, count)
  }

  /** Describes each violated invariant. Only tests call this. */
  *invariantViolations(members: readonly Member[]): Generator<string> {
    const max = this.#maxAcknowledged
    if (max > this.#writeCount) yield `${max} of ${this.#writeCount} writes are acknowledged`

    for (const member of members) {
      const count = this.#acknowledgedCounts.get(member) ?? 0
      if (count > max) {
        yield `${member.peer} has acknowledged ${count} writes, and the maximum is ${max}`
      }
    }
  }
}
