/**
 * A hash tree of three levels: the versions and retired ranges of one channel, in 64 groups of 64
 * buckets. The root, each group and each bucket have a checksum, so two nodes find their
 * differences from the top.
 */
import { checksumOf } from '../checksum.ts'
import type { DotRange } from './causal-context.ts'
import { hasLooseExpiry, type Version } from './version.ts'

export const fanOut = 64

export type KeyVersions = readonly [key: string, versions: readonly Version[]]

/** The content of some buckets. Merge the versions first, so that no key is empty in between. */
export interface Delta {
  readonly versions: readonly KeyVersions[]
  readonly ranges: readonly DotRange[]
}

interface Bucket {
  readonly versions: Map<string, readonly Version[]>
  readonly ranges: Set<DotRange>
  checksum: number
  /** The number of its last change. */
  lastChangeNumber: number
}

const noVersions: readonly Version[] = []

export class MerkleTree {
  /** The checksum of the whole. */
  rootChecksum = 0
  readonly groupChecksums: Uint32Array = new Uint32Array(fanOut)
  /** The number of the last change. */
  lastChangeNumber = 0
  /** The number of the last change in each group. */
  readonly groupChangeNumbers: Float64Array = new Float64Array(fanOut)
  /** How many keys have a version. */
  keyCount = 0
  readonly #buckets = new Map<number, Bucket>()

  get(key: string): readonly Version[] {
    return this.#buckets.get(bucketIndexOf(key))?.versions.get(key) ?? noVersions
  }

  *entries(): Generator<KeyVersions> {
    for (const { versions } of this.#buckets.values()) yield* versions
  }

  *ranges(): Generator<DotRange> {
    for (const { ranges } of this.#buckets.values()) yield* ranges
  }

  bucketChecksums(group: number): number[] {
    const checksumAt = (index: number): number =>
      this.#buckets.get(group * fanOut + index)?.checksum ?? 0
    return Array.from({ length: fanOut }, (_, index) => checksumAt(index))
  }

  /**
   * What a node may lack that has these bucket sums in some groups, and had the same as this one in
   * all others at `mark`. The buckets that have changed since then are included, so that each
   * retired version comes with the one that replaced it.
   */
  delta(
    remoteChecksumsByGroup: ReadonlyMap<number, readonly number[]>,
    sinceChangeNumber: number,
  ): Delta {
    const differingBuckets = [...this.#buckets].flatMap(([bucketIndex, bucket]) => {
      const remoteChecksums = remoteChecksumsByGroup.get(Math.floor(bucketIndex / fanOut))
      const differs =
        remoteChecksums === undefined
          ? bucket.lastChangeNumber > sinceChangeNumber
          : remoteChecksums[bucketIndex % fanOut] !== bucket.checksum
      return differs ? [bucket] : []
    })
    return {
      versions: differingBuckets.flatMap(({ versions }) => [...versions]),
      ranges: differingBuckets.flatMap(({ ranges }) => [...ranges]),
    }
  }

  set(key: string, versions: readonly Version[]): void {
    const bucket = this.#updateChecksums(
      bucketIndexOf(key),
      checksumOfVersions(this.get(key)) ^ checksumOfVersions(versions),
    )
    const countBefore = bucket.versions.size
    if (versions.length === 0) bucket.versions.delete(key)
    else bucket.versions.set(key, versions)
    this.keyCount += bucket.versions.size - countBefore
  }

  addRange(range: DotRange): void {
    this.#toggleRangeChecksum(range).ranges.add(range)
  }

  deleteRange(range: DotRange): void {
    this.#toggleRangeChecksum(range).ranges.delete(range)
  }

  #toggleRangeChecksum({ writer, first, last }: DotRange): Bucket {
    return this.#updateChecksums(
      bucketIndexOf(`${writer} ${first}`),
      checksumOf(`${writer},${first},${last}`),
    )
  }

  /** Applies a difference to all checksums above a bucket, and returns the bucket. */
  #updateChecksums(bucketIndex: number, checksumDelta: number): Bucket {
    const bucket = this.#buckets.get(bucketIndex) ?? {
      versions: new Map(),
      ranges: new Set(),
      checksum: 0,
      lastChangeNumber: 0,
    }
    this.#buckets.set(bucketIndex, bucket)

    this.lastChangeNumber += 1
    bucket.lastChangeNumber = this.lastChangeNumber
    bucket.checksum = (bucket.checksum ^ checksumDelta) >>> 0
    const group = Math.floor(bucketIndex / fanOut)
    this.groupChangeNumbers[group] = this.lastChangeNumber
    this.groupChecksums[group]! ^= checksumDelta
    this.rootChecksum = (this.rootChecksum ^ checksumDelta) >>> 0
    return bucket
  }
}

const bucketIndexOf = (text: string): number => checksumOf(text) % (fanOut * fanOut)

function checksumOfVersions(versions: readonly Version[]): number {
  let checksum = 0
  for (const version of versions) {
    checksum ^= checksumOf(
      `${version.hash} ${version.writer} ${version.serial} ${hasLooseExpiry(version)}`,
    )
  }
  return checksum
}
