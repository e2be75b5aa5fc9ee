/**
 * A hash tree of three levels: the versions and retired ranges of one channel, in 64 groups of 64
 * buckets. The root, each group and each bucket have a checksum, so two nodes find their
 * differences from the top.
 */
import { checksumOf } from '../checksum.ts'
import type { Range } from './retired.ts'
import { isLoose, type Version } from './version.ts'

export const fanOut = 64

export type KeyVersions = readonly [key: string, versions: readonly Version[]]

/** The content of some buckets. Merge the versions first, so that no key is empty in between. */
export interface Delta {
  readonly versions: readonly KeyVersions[]
  readonly ranges: readonly Range[]
}

interface Bucket {
  readonly versions: Map<string, readonly Version[]>
  readonly ranges: Set<Range>
  sum: number
  /** The number of its last change. */
  mark: number
}

const none: readonly Version[] = []

export class Buckets {
  /** The checksum of the whole. */
  sum = 0
  readonly groupSums: Uint32Array = new Uint32Array(fanOut)
  /** The number of the last change. */
  mark = 0
  /** The number of the last change in each group. */
  readonly groupMarks: Float64Array = new Float64Array(fanOut)
  /** How many keys have a version. */
  keyCount = 0
  readonly #buckets = new Map<number, Bucket>()

  get(key: string): readonly Version[] {
    return this.#buckets.get(bucketOf(key))?.versions.get(key) ?? none
  }

  *entries(): Generator<KeyVersions> {
    for (const { versions } of this.#buckets.values()) yield* versions
  }

  *ranges(): Generator<Range> {
    for (const { ranges } of this.#buckets.values()) yield* ranges
  }

  bucketSums(group: number): number[] {
    const sumOf = (index: number): number => this.#buckets.get(group * fanOut + index)?.sum ?? 0
    return Array.from({ length: fanOut }, (_, index) => sumOf(index))
  }

  /**
   * What a node may lack that has these bucket sums in some groups, and had the same as this one in
   * all others at `mark`. The buckets that have changed since then are included, so that each
   * retired version comes with the one that replaced it.
   */
  delta(theirs: ReadonlyMap<number, readonly number[]>, mark: number): Delta {
    const differing = [...this.#buckets].flatMap(([number, bucket]) => {
      const sums = theirs.get(Math.floor(number / fanOut))
      const differs = sums === undefined ? bucket.mark > mark : sums[number % fanOut] !== bucket.sum
      return differs ? [bucket] : []
    })
    return {
      versions: differing.flatMap(({ versions }) => [...versions]),
      ranges: differing.flatMap(({ ranges }) => [...ranges]),
    }
  }

  set(key: string, versions: readonly Version[]): void {
    const bucket = this.#change(
      bucketOf(key),
      sumOfVersions(this.get(key)) ^ sumOfVersions(versions),
    )
    const countBefore = bucket.versions.size
    if (versions.length === 0) bucket.versions.delete(key)
    else bucket.versions.set(key, versions)
    this.keyCount += bucket.versions.size - countBefore
  }

  addRange(range: Range): void {
    this.#changeRange(range).ranges.add(range)
  }

  deleteRange(range: Range): void {
    this.#changeRange(range).ranges.delete(range)
  }

  #changeRange({ writer, first, last }: Range): Bucket {
    return this.#change(bucketOf(`${writer} ${first}`), checksumOf(`${writer},${first},${last}`))
  }

  /** Applies a difference to all checksums above a bucket, and returns the bucket. */
  #change(number: number, difference: number): Bucket {
    const bucket = this.#buckets.get(number) ?? {
      versions: new Map(),
      ranges: new Set(),
      sum: 0,
      mark: 0,
    }
    this.#buckets.set(number, bucket)

    this.mark += 1
    bucket.mark = this.mark
    bucket.sum = (bucket.sum ^ difference) >>> 0
    const group = Math.floor(number / fanOut)
    this.groupMarks[group] = this.mark
    this.groupSums[group]! ^= difference
    this.sum = (this.sum ^ difference) >>> 0
    return bucket
  }
}

const bucketOf = (text: string): number => checksumOf(text) % (fanOut * fanOut)

function sumOfVersions(versions: readonly Version[]): number {
  let sum = 0
  for (const version of versions) {
    sum ^= checksumOf(`${version.hash} ${version.writer} ${version.serial} ${isLoose(version)}`)
  }
  return sum
}
