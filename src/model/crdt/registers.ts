/**
 * The lasting keys of one channel (whose values outlive the server that wrote them), as a CRDT map
 * of last-writer-wins registers. The state consists of the newest versions of each key and a causal
 * context, the grow-only set of superseded dots (write IDs).
 *
 * A version that loses to another is superseded, and can never take effect again. The absence of a
 * version carries no meaning, so any part of one state can be merged into another, and a node with
 * an empty disk deletes nothing.
 *
 * A tombstone is a version too, so it also beats older writes that the deleting node never saw. A
 * tombstone can eventually be discarded, because the writes that it beat remain superseded:
 *
 * 1. A writes the key `night` with the dot A:1. C stores the value, and is switched off.
 * 2. B deletes the key. The tombstone wins, and A:1 is superseded.
 * 3. After 10,000 newer tombstones, all running nodes discard this tombstone.
 * 4. C returns with `night`. The others reject A:1, and C drops it on receiving their causal
 *    context.
 *
 * Merging does not need the channel's definition, so any node can relay any channel. Different
 * values with the same timestamp are all retained, and the reader's reducer picks one.
 */
import { isDeepStrictEqual } from 'node:util'
import { MerkleTree } from './merkle-tree.ts'
import {
  newlyCoveredRanges,
  CausalContext,
  type RangeMerge,
  type DotRange,
} from './causal-context.ts'
import { compareVersions, unknownWriter, type Dot, type Version } from './version.ts'

/**
 * A reserved writer ID for recording that old tombstones have been discarded. Obsolete writes are
 * recorded as ranges of serial numbers per writer. For this writer the numbers are timestamps
 * instead, so a single range covers all tombstones up to a given time.
 */
export const tombstoneWriter = '-'

/**
 * The last-writer-wins registers of one channel's lasting keys, whose values outlive the server
 * that wrote them.
 */
export class Registers {
  /**
   * Stores the newest versions of each key, with checksums for comparing them with other nodes.
   * Callers must not modify the tree.
   *
   * Invariant: a key has several versions only if they are different values with the same
   * timestamp.
   *
   * Invariant: the tree contains no version that is known to be superseded, except while
   * `supersedeRange` is paused.
   */
  readonly merkleTree: MerkleTree = new MerkleTree()
  /**
   * The dots (write IDs) of all writes that have been superseded, meaning overwritten or deleted.
   *
   * Invariant: `merkleTree` contains exactly the same ranges of dots, so that a sync can find and
   * send them.
   */
  readonly #causalContext = new CausalContext()
  /**
   * Finds a key from the dot (writer, then serial number) of its value. Other nodes report
   * overwritten values only by their dots.
   *
   * Invariant: the index lists exactly the values in `merkleTree`, and has no writer without
   * values. A value missing from the index would never be removed, and a stale item would leak
   * memory.
   */
  readonly #keysByDot = new Map<string, Map<number, string>>()
  /**
   * The timestamp of each tombstone, by key.
   *
   * Invariant: this map lists exactly the tombstones in `merkleTree`.
   */
  readonly #tombstoneTimes = new Map<string, number>()
  #rangeMerges: RangeMerge[] = []

  /**
   * The timestamp up to which old tombstones have been discarded. A new write must have a later
   * timestamp, or it could lose to a discarded tombstone that another node still has.
   */
  get tombstoneHorizon(): number {
    return this.#causalContext.lastSerialOf(tombstoneWriter) ?? Number.NEGATIVE_INFINITY
  }

  get valueCount(): number {
    return this.merkleTree.keyCount - this.#tombstoneTimes.size
  }

  get tombstoneCount(): number {
    return this.#tombstoneTimes.size
  }

  /**
   * Returns the newest versions of a key. There are several only if different values have the same
   * timestamp.
   */
  get(key: string): readonly Version[] {
    return this.merkleTree.get(key)
  }

  isDotSuperseded({ writer, serial }: Dot): boolean {
    return this.#causalContext.has(writer, serial)
  }

  /**
   * Limits the number of stored tombstones. If there are more than `maxTombstones`, returns a range
   * that covers the timestamps of the oldest ones. Passing it to `supersedeRange` discards them.
   */
  excessTombstoneRange(maxTombstones: number): DotRange | undefined {
    if (this.#tombstoneTimes.size <= maxTombstones) return undefined

    const times = Float64Array.from(this.#tombstoneTimes.values()).sort()
    return {
      writer: tombstoneWriter,
      first: -Number.MAX_VALUE,
      last: times.at(-maxTombstones - 1)!,
    }
  }

  /** Merges a version into a key's register. Returns whether the key's versions changed. */
  add(key: string, version: Version): boolean {
    const currentVersions = this.get(key)
    const winner = currentVersions.find((existing) =>
      ['wins', 'same'].includes(compareVersions(existing, version)),
    )
    if (winner !== undefined) {
      this.#supersedeLoser(version, winner)
      return false
    }

    const tied = currentVersions.filter((existing) => compareVersions(version, existing) === 'tie')
    const losers = currentVersions.filter((existing) => !tied.includes(existing))
    for (const loser of losers) this.#supersedeLoser(loser, version)

    // The incoming version may already be known to have been overwritten. It is then not stored,
    // but it still removes older versions, because the write that overwrote it is newer than those
    // too.
    const isSuperseded = this.#isSuperseded(version)
    if (isSuperseded && losers.length === 0) return false

    // Use `concat`, because spreading makes V8 over-allocate the array by 16 elements for every
    // key.
    this.#setVersions(key, isSuperseded ? tied : tied.concat(version))
    return true
  }

  /**
   * Records that the writes in a range of dots (write IDs) have been overwritten or deleted, and
   * removes any of them that are still stored. Yields each key that lost a version.
   */
  *supersedeRange(range: DotRange): Generator<string> {
    const merge = this.#addToCausalContext(range)
    if (merge === undefined) return

    for (const key of this.#keysAffectedBy(merge)) {
      const currentVersions = this.get(key)
      const remaining = currentVersions.filter((version) => !this.#isSuperseded(version))
      if (remaining.length === currentVersions.length) continue

      this.#setVersions(key, remaining)
      yield key
    }
  }

  /**
   * Returns and clears the changes to the set of superseded write IDs since the last call, so that
   * the caller can save them to disk.
   */
  drainRangeMerges(): RangeMerge[] {
    const merges = this.#rangeMerges
    if (merges.length > 0) this.#rangeMerges = []
    return merges
  }

  /**
   * Checks the invariants documented on this class's fields, and yields a message for each
   * violation. Only tests call this.
   */
  *invariantViolations(): Generator<string> {
    yield* this.#causalContext.invariantViolations()

    const ranges = this.#causalContext.all()
    const rangesInTree = new Set(this.merkleTree.ranges())
    if (ranges.length !== rangesInTree.size || !ranges.every((range) => rangesInTree.has(range))) {
      yield 'the Merkle tree and the causal context have different ranges'
    }

    const deletions = new Map<string, number>()
    const keysByDot = new Map<string, Map<number, string>>()
    for (const [key, versions] of this.merkleTree.entries()) {
      for (const version of versions) {
        const { kind, writer, serial, time } = version
        const ties = (other: Version): boolean => compareVersions(version, other) === 'tie'
        if (!versions.every((other) => other === version || ties(other))) {
          yield `${key} has versions that do not tie`
        }
        if (this.#isSuperseded(version)) {
          yield `${key} has the superseded version ${writer}:${serial}`
        }

        if (kind === 'deletion') deletions.set(key, time)
        else keysByDot.set(writer, (keysByDot.get(writer) ?? new Map()).set(serial, key))
      }
    }
    if (!isDeepStrictEqual(this.#tombstoneTimes, deletions)) {
      yield 'the index of tombstones is wrong'
    }
    if (!isDeepStrictEqual(this.#keysByDot, keysByDot)) yield 'the index of dots is wrong'
  }

  #supersedeLoser(loser: Version, winner: Version): void {
    if (loser.kind === 'deletion' || isSameWrite(loser, winner)) return
    // Writes from releases up to 0.4 have no write ID, so a hash serves as their serial number.
    // Hashes are not consecutive, so each one that is recorded as superseded takes a range of its
    // own. Skip recording it if the winner has no ID either, or an old node that keeps writing
    // would add ranges without bound.
    if (loser.writer === unknownWriter && winner.writer === unknownWriter) return

    this.#addToCausalContext({ writer: loser.writer, first: loser.serial, last: loser.serial })
  }

  #isSuperseded({ kind, writer, serial, time }: Version): boolean {
    return kind === 'deletion'
      ? time <= this.tombstoneHorizon
      : this.#causalContext.has(writer, serial)
  }

  #addToCausalContext(range: DotRange): RangeMerge | undefined {
    const merge = this.#causalContext.add(range)
    if (merge === undefined) return undefined

    for (const absorbedRange of merge.absorbed) this.merkleTree.deleteRange(absorbedRange)
    this.merkleTree.addRange(merge.merged)
    this.#rangeMerges.push(merge)
    return merge
  }

  /**
   * After a range of write IDs was marked as superseded, yields every key that holds one of those
   * writes, and possibly some other keys.
   */
  *#keysAffectedBy(merge: RangeMerge): Generator<string> {
    const { writer } = merge.merged
    if (writer === tombstoneWriter) {
      const { tombstoneHorizon } = this
      const forgotten: string[] = []
      for (const [key, time] of this.#tombstoneTimes) {
        if (time <= tombstoneHorizon) forgotten.push(key)
      }
      yield* forgotten
      return
    }

    const keys = this.#keysByDot.get(writer) ?? new Map<number, string>()
    for (const { first, last } of newlyCoveredRanges(merge)) {
      // Find the stored writes whose serial numbers are in the range. Iterate over the range or
      // over the writer's stored writes, whichever is smaller, because either can be far larger
      // than the other.
      const serials = last - first < keys.size ? serialsBetween(first, last) : [...keys.keys()]
      for (const serial of serials) {
        const key = first <= serial && serial <= last ? keys.get(serial) : undefined
        if (key !== undefined) yield key
      }
    }
  }

  #setVersions(key: string, versions: readonly Version[]): void {
    for (const version of this.get(key)) this.#unindexVersion(key, version)
    for (const version of versions) this.#indexVersion(key, version)
    this.merkleTree.set(key, versions)
  }

  #indexVersion(key: string, { kind, writer, serial, time }: Version): void {
    if (kind === 'deletion') {
      this.#tombstoneTimes.set(key, time)
      return
    }

    const keys = this.#keysByDot.get(writer) ?? new Map<number, string>()
    keys.set(serial, key)
    this.#keysByDot.set(writer, keys)
  }

  #unindexVersion(key: string, { kind, writer, serial }: Version): void {
    if (kind === 'deletion') {
      this.#tombstoneTimes.delete(key)
      return
    }

    const keys = this.#keysByDot.get(writer)
    keys?.delete(serial)
    if (keys?.size === 0) this.#keysByDot.delete(writer)
  }
}

/**
 * Returns whether two versions are copies of the same write that arrived by different routes.
 * Copies can differ in their entity ID and in how precisely their expiry is known, and one that
 * passed through an old release can lack the write ID.
 */
function isSameWrite(loser: Version, winner: Version): boolean {
  if (loser.writer === unknownWriter) return loser.hash === winner.hash
  return loser.writer === winner.writer && loser.serial === winner.serial
}

function* serialsBetween(first: number, last: number): Generator<number> {
  for (let serial = first; serial <= last; serial += 1) yield serial
}
