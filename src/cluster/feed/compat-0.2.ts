/**
 * Release 0.2 overlooks a change to the text that a key has in the segment before. So it would miss
 * a withdrawal of a key that was withdrawn there too. Such a key hides no older value, and is
 * removed from the Yjs map instead, which that release does notice.
 */
export class Withdrawals {
  /** The keys that the author has written as withdrawn into this segment. */
  readonly #ids = new Set<string>()
  readonly #previousSegmentIds: ReadonlySet<string>

  constructor(previous?: Withdrawals) {
    this.#previousSegmentIds = previous === undefined ? new Set() : previous.#ids
  }

  /** Whether the segment before has this key as withdrawn. */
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
