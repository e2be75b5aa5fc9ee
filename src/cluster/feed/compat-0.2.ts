/**
 * Tracks which keys this node has withdrawn, to work around a bug in peers that run release 0.2.
 *
 * A _withdrawal_ is the removal of a key from a feed. It is normally written as an empty string,
 * which hides any value that the key has in the previous segment.
 *
 * Release 0.2 ignores an update that gives a key the same string as in the previous segment. So if
 * a key is withdrawn, set again in the next segment, and withdrawn again, that release misses the
 * second withdrawal. In that case the previous segment has no value to hide, so this node deletes
 * the key from the segment's Yjs map instead, which release 0.2 does notice.
 */
export class Withdrawals {
  /** IDs of the keys that are marked as withdrawn in this segment. */
  readonly #withdrawnKeyIds = new Set<string>()
  readonly #previouslyWithdrawnKeyIds: ReadonlySet<string>

  constructor(previous?: Withdrawals) {
    this.#previouslyWithdrawnKeyIds = previous === undefined ? new Set() : previous.#withdrawnKeyIds
  }

  isMissedByRelease02(id: string): boolean {
    return this.#previouslyWithdrawnKeyIds.has(id)
  }

  add(id: string): void {
    this.#withdrawnKeyIds.add(id)
  }

  delete(id: string): void {
    this.#withdrawnKeyIds.delete(id)
  }
}
