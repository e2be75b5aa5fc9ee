/**
 * Tracks the keys that were withdrawn in a segment, for compatibility with release 0.2.
 *
 * That release ignores an update that gives a key the same JSON as it has in the previous segment.
 * It would therefore miss the withdrawal of a key that the previous segment also marks as
 * withdrawn. Because there is no older value to hide in that case, the author deletes the key from
 * the Yjs map instead, which release 0.2 does notice.
 */
export class Withdrawals {
  /** IDs of the keys that the author has marked as withdrawn in this segment. */
  readonly #ids = new Set<string>()
  readonly #previousSegmentIds: ReadonlySet<string>

  constructor(previous?: Withdrawals) {
    this.#previousSegmentIds = previous === undefined ? new Set() : previous.#ids
  }

  /**
   * Whether release 0.2 would miss a withdrawal marker for this key, because the previous segment
   * has one too.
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
