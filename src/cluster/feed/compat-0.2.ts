/**
 * Tracks the keys that were withdrawn (removed by their author) in a feed segment, for
 * compatibility with release 0.2.
 *
 * A withdrawal is normally stored as an empty string, which hides the key's value in the previous
 * segment. Release 0.2 ignores an update that gives a key the same string as in the previous
 * segment, so it would miss the withdrawal of a key that is withdrawn there too. In that case there
 * is no older value to hide, so the author deletes the key from the Yjs map instead, which release
 * 0.2 does notice.
 */
export class Withdrawals {
  /** IDs of the keys that the feed's author has withdrawn (removed) in this segment of the feed. */
  readonly #ids = new Set<string>()
  readonly #previousSegmentIds: ReadonlySet<string>

  constructor(previous?: Withdrawals) {
    this.#previousSegmentIds = previous === undefined ? new Set() : previous.#ids
  }

  /**
   * Returns whether a node on release 0.2 would overlook that this key is being withdrawn
   * (removed). That happens if the key is also marked as withdrawn in the feed's previous segment.
   */
  wouldBeOverlooked(id: string): boolean {
    return this.#previousSegmentIds.has(id)
  }

  add(id: string): void {
    this.#ids.add(id)
  }

  delete(id: string): void {
    this.#ids.delete(id)
  }
}
