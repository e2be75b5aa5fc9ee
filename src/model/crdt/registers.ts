/**
 * The lasting keys of one channel, as a CRDT map of last-writer-wins registers. The state consists
 * of the newest versions of each key and a causal context, the grow-only set of superseded dots
 * (write IDs).
 *
 * A version that loses to another is superseded, and can never take effect again. The absence of a
 * version carries no meaning, so any part of one state can be merged into another, and a node with
 * an empty disk deletes nothing.
 *
 * A tombstone is a version too, so it also beats older writes that the deleting node never saw. A
 * tombstone can eventually be discarded, because the writes that it beat remain superseded:
 *
 * 1. A writes `night` with the dot A:1. C stores the value, and is switched off.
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
 * A pseudo-writer under which the causal context records discarded tombstones. Its "serial numbers"
 * are tombstone timestamps, so a single range covers all tombstones up to a given time.
 */
export const tombstoneWriter = '-'

/**
 * The last-writer-wins registers of one channel's lasting keys, whose values outlive the server
 * that wrote them.
 */
export class Registers {
  /**
   * The Merkle tree, which also stores the versions. Callers must not modify it.
   *
   * Invariant: all versions of a key are tied, meaning that they are different values with the same
   * timestamp.
   *
   * Invariant: the tree contains no superseded version, except while `supersedeRange` is paused.
   */
  readonly merkleTree: MerkleTree = new MerkleTree()
  /**
   * The dots of all superseded writes.
   *
   * Invariant: `merkleTree` contains exactly the same ranges, so that a sync can find and send
   * them.
   */
  readonly #causalContext = new CausalContext()
  /**
   * An index from each value's dot (writer, then serial number) to its key.
   *
   * Invariant: the index lists exactly the values in `merkleTree`, and has no writer without
   * values. A value missing from the index would survive being superseded, and a stale item would
   * leak memory.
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
   * The timestamp up to which tombstones have been discarded. A new write must have a later
   * timestamp, or it could lose to a forgotten version that another node still has.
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
   * Returns the range to supersede in order to discard all but the newest `maxTombstones`
   * tombstones, or undefined if the limit is not exceeded.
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

    // An already superseded version is not stored, but it still removes older versions, because the
    // write that superseded it is newer than both.
    const isSuperseded = this.#isSuperseded(version)
    if (isSuperseded && losers.length === 0) return false

    // Use `concat`, because spreading makes V8 over-allocate the array by 16 elements for every
    // key.
    this.#setVersions(key, isSuperseded ? tied : tied.concat(version))
    return true
  }

  /**
   * Adds a range to the causal context and removes the versions that it covers. Yields each key
   * that lost a version.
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
   * Returns and clears the changes made to the causal context since the last call, so that the
   * caller can persist them.
   */
  drainRangeMerges(): RangeMerge[] {
    const merges = this.#rangeMerges
    if (merges.length > 0) this.#rangeMerges = []
    return merges
  }

  /** Yields a message for each field invariant that is violated. Only used by tests. */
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
    // A version without write metadata has a hash as its serial number, so superseding it costs a
    // whole range. A node on an older release that keeps writing would add such ranges without
    // bound, so only record the loser if the winner has metadata.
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
   * Yields every key that has a version newly covered by a merged range, and possibly some other
   * keys.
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
      // Iterate over the range or over the writer's known dots, whichever is smaller, because
      // either can be far larger than the other.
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
 * Returns whether two versions are copies of the same write. Copies can differ in their entity ID,
 * in how precisely their expiry is known, or in lacking write metadata.
 */
function isSameWrite(loser: Version, winner: Version): boolean {
  if (loser.writer === unknownWriter) return loser.hash === winner.hash
  return loser.writer === winner.writer && loser.serial === winner.serial
}

function* serialsBetween(first: number, last: number): Generator<number> {
  for (let serial = first; serial <= last; serial += 1) yield serial
}
