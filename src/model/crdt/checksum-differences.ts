/**
 * Compares a list of checksums with another node's list over several samples. A write in flight
 * makes a checksum differ only briefly, whereas real divergence makes it differ in every sample.
 */

export class ChecksumDifferences {
  /**
   * For each index that has differed in every sample, the XOR of the local and remote checksums in
   * each sample. A write that has reached both nodes leaves that XOR unchanged. Undefined before
   * the first sample.
   */
  #differencesByIndex: Map<number, readonly number[]> | undefined

  /**
   * The indexes whose checksums differed in every sample. Those whose difference repeated most
   * often come first.
   */
  get differingIndexes(): number[] {
    return [...(this.#differencesByIndex?.keys() ?? [])].sort(
      (a, b) => this.#maxRepeatCount(b) - this.#maxRepeatCount(a),
    )
  }

  /**
   * Returns whether the checksums at an index showed the same difference in most samples, and in at
   * least two.
   */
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

  /** Returns the number of samples that showed the most frequent difference at an index. */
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
