/**
 * Tracks which keys this node has removed, to work around a bug in peers that run release 0.2.
 *
 * A node publishes its changes in an update log, which is split into sections called segments. A
 * removal ("withdrawal") is normally written as an empty string, which hides any value that the key
 * has in the previous segment.
 *
 * Release 0.2 ignores an update that gives a key the same string as in the previous segment. So if
 * a key is removed, set again in the next segment, and removed again, that release misses the
 * second removal. In that case the previous segment has no value to hide, so this node deletes the
 * key from the segment's Yjs map instead, which release 0.2 does notice.
 */
export class Withdrawals {
  /**
   * IDs of the keys that are marked as withdrawn (removed) in this segment of a node's update log.
   */
  readonly #withdrawnKeyIds = new Set<string>()
  readonly #previouslyWithdrawnKeyIds: ReadonlySet<string>

  constructor(previous?: Withdrawals) {
    this.#previouslyWithdrawnKeyIds = previous === undefined ? new Set() : previous.#withdrawnKeyIds
  }

  /**
   * Returns whether a node on release 0.2 would fail to notice the removal of this key. Release 0.2
   * misses a removal if the previous segment of the update log already marks the key as removed.
   */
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
