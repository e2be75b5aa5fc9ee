/**
 * Compares a list of checksums with that of another node, over several looks. A write in flight
 * makes a checksum differ for a moment. A fault keeps it from ever being equal.
 */

export class ChecksumDifferences {
  /**
   * For each index that has differed in all looks, the XOR of both checksums in each. A write that
   * has reached both nodes does not change it. Undefined before the first look.
   */
  #differencesByIndex: Map<number, readonly number[]> | undefined

  /** The indexes that have differed in all looks. Those with the steadiest difference come first. */
  get differingIndexes(): number[] {
    return [...(this.#differencesByIndex?.keys() ?? [])].sort(
      (a, b) => this.#maxRepeatCount(b) - this.#maxRepeatCount(a),
    )
  }

  /** Whether an index has differed in the same way in most looks, and in at least two. */
  isSteady(index: number): boolean {
    return (
      this.#maxRepeatCount(index) >
      Math.max(1, (this.#differencesByIndex?.get(index)?.length ?? 0) / 2)
    )
  }

  addSample(localChecksums: Iterable<number>, remoteChecksums: ArrayLike<number>): void {
    const stillDiffering = new Map<number, readonly number[]>()
    for (const [index, localChecksum] of [...localChecksums].entries()) {
      const difference = localChecksum ^ (remoteChecksums[index] ?? 0)
      const previousDifferences =
        this.#differencesByIndex === undefined ? [] : this.#differencesByIndex.get(index)
      if (difference !== 0 && previousDifferences !== undefined) {
        stillDiffering.set(index, [...previousDifferences, difference])
      }
    }
    this.#differencesByIndex = stillDiffering
  }

  /** How often the most frequent difference of an index was seen. */
  #maxRepeatCount(index: number): number {
    const differences = this.#differencesByIndex?.get(index) ?? []
    return Math.max(
      0,
      ...differences.map(
        (difference) => differences.filter((other) => other === difference).length,
      ),
    )
  }
}
