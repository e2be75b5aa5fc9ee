/**
 * Tracks which keys a node has withdrawn (removed), to work around a bug in release 0.2.
 *
 * A node's update log is split into segments. A withdrawal is normally stored as an empty string,
 * which hides any value that the key has in the previous segment. However, release 0.2 ignores an
 * update that gives a key the same string as in the previous segment. It would therefore miss the
 * second withdrawal of a key that is withdrawn, set again in the next segment, and withdrawn again.
 * In that case there is no older value to hide, so the node deletes the key from the Yjs map
 * instead, which release 0.2 does notice.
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
