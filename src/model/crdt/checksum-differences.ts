/**
 * Compares a list of checksums with another node's list over several samples. A write in flight
 * makes a checksum differ only briefly, whereas real divergence makes it differ in every sample.
 */

export class ChecksumDifferences {
  /**
   * The history of each checksum that has differed between the two nodes in every sample so far:
   * for its index, the XOR of the local and remote checksum in each sample. A write that has
   * reached both nodes leaves that XOR unchanged, so a repeated XOR points to real divergence.
   * Undefined before the first sample.
   */
  #differencesByIndex: Map<number, readonly number[]> | undefined

  /**
   * The indexes of the checksums that have differed between the two nodes in every sample. The
   * steadiest differences, which repeated exactly in the most samples, come first.
   */
  get differingIndexes(): number[] {
    return [...(this.#differencesByIndex?.keys() ?? [])].sort(
      (a, b) => this.#maxRepeatCount(b) - this.#maxRepeatCount(a),
    )
  }

  /**
   * Returns whether the local and remote checksums at an index differed in exactly the same way in
   * most samples, and in at least two. That suggests real divergence rather than writes in flight.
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

  /**
   * Returns how often the most common difference (the XOR of the local and remote checksum) at an
   * index occurred in the samples.
   */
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
