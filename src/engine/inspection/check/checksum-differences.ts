/**
 * Tells real divergence between two nodes from writes that are still in flight, by comparing this
 * node's list of checksums with the other node's list several times. Each comparison is called a
 * sample. A write in flight makes a checksum differ only briefly, whereas real divergence makes the
 * checksum differ in every sample.
 */

export class ChecksumDifferences {
  /**
   * For the index of each checksum that has differed in every sample so far, the XOR of the local
   * and remote checksum in each sample. A write that reaches both nodes leaves the XOR unchanged,
   * so a repeated XOR points to real divergence. Undefined before the first sample.
   */
  #differencesByIndex: Map<number, readonly number[]> | undefined

  /**
   * The indexes of the checksums that have differed in every sample so far. The checksums whose XOR
   * was repeated most often come first, because they most likely show real divergence.
   */
  get differingIndexes(): number[] {
    return [...(this.#differencesByIndex?.keys() ?? [])].sort(
      (a, b) => this.#maxRepeatCount(b) - this.#maxRepeatCount(a),
    )
  }

  /**
   * Returns whether the checksums at an index had the same XOR in most samples so far, and at least
   * twice. Such a steady difference suggests real divergence rather than writes in flight.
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

  /** Returns the largest number of samples in which the checksums at an index had the same XOR. */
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
