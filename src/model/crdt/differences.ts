/**
 * Compares a list of checksums with that of another node, over several looks. A write in flight
 * makes a checksum differ for a moment. A fault keeps it from ever being equal.
 */

export class Differences {
  /**
   * For each index that has differed in all looks, the XOR of both checksums in each. A write that
   * has reached both nodes does not change it. Undefined before the first look.
   */
  #open: Map<number, readonly number[]> | undefined

  /** The indexes that have differed in all looks. Those with the steadiest difference come first. */
  get open(): number[] {
    return [...(this.#open?.keys() ?? [])].sort((a, b) => this.#repeats(b) - this.#repeats(a))
  }

  /** Whether an index has differed in the same way in most looks, and in at least two. */
  isSteady(index: number): boolean {
    return this.#repeats(index) > Math.max(1, (this.#open?.get(index)?.length ?? 0) / 2)
  }

  take(ourSums: Iterable<number>, theirSums: ArrayLike<number>): void {
    const open = new Map<number, readonly number[]>()
    for (const [index, ours] of [...ourSums].entries()) {
      const difference = ours ^ (theirSums[index] ?? 0)
      const earlier = this.#open === undefined ? [] : this.#open.get(index)
      if (difference !== 0 && earlier !== undefined) open.set(index, [...earlier, difference])
    }
    this.#open = open
  }

  /** How often the most frequent difference of an index was seen. */
  #repeats(index: number): number {
    const seen = this.#open?.get(index) ?? []
    return Math.max(0, ...seen.map((one) => seen.filter((other) => other === one).length))
  }
}
