/**
 * The lasting keys of one channel, as a map of last-writer-wins registers: the newest versions of
 * each key, and the set of retired dots. That set is a causal context, and only grows.
 *
 * A version that loses against another one is retired, and never takes effect again. The absence of
 * a version means nothing: any part of one state can be merged into another one, and an empty disk
 * deletes nothing.
 *
 * A tombstone is a version too, so it also defeats older writes that its node never saw. It can be
 * forgotten, because its victims stay retired:
 *
 * 1. A writes `night` with the dot A:1. C stores it, and is switched off.
 * 2. B deletes the key. The tombstone wins, and A:1 is retired.
 * 3. After 10,000 newer tombstones, all running nodes forget this one.
 * 4. C returns with `night`. The others refuse A:1, and C drops it when it gets their range.
 *
 * The merge needs no definition of the channel, so every node can relay it. Different values with
 * the same time are all kept for the reader.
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

/** Deletions are retired by their time, as if that were a serial number of this writer. */
export const tombstoneWriter = '-'

export class Registers {
  /**
   * The Merkle tree, which also stores the versions. Callers only read it.
   *
   * Invariant: the versions of a key tie with each other: they are different values with one time.
   *
   * Invariant: no version is retired, except while a call of `retire` is paused.
   */
  readonly merkleTree: MerkleTree = new MerkleTree()
  /**
   * The causal context.
   *
   * Invariant: `buckets` contains exactly these ranges, so that a sync finds and sends them.
   */
  readonly #causalContext = new CausalContext()
  /**
   * The key of each value, by its writer and serial number.
   *
   * Invariant: it lists exactly the values in `buckets`, and no writer without one. A missing dot
   * would survive its retirement, and a surplus one would leak memory.
   */
  readonly #keysByDot = new Map<string, Map<number, string>>()
  /**
   * The time of each deletion, by its key.
   *
   * Invariant: it lists exactly the tombstones in `buckets`.
   */
  readonly #tombstoneTimes = new Map<string, number>()
  #rangeMerges: RangeMerge[] = []

  /**
   * Versions up to this time can have been forgotten. A new write must be later, or a copy of one
   * of them could defeat it.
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

  /** The newest versions of a key. All have the same time. */
  get(key: string): readonly Version[] {
    return this.merkleTree.get(key)
  }

  isDotSuperseded({ writer, serial }: Dot): boolean {
    return this.#causalContext.has(writer, serial)
  }

  /** The range that forgets all but the newest `count` deletions, if there are more. */
  excessTombstoneRange(maxTombstones: number): DotRange | undefined {
    if (this.#tombstoneTimes.size <= maxTombstones) return undefined

    const times = Float64Array.from(this.#tombstoneTimes.values()).sort()
    return {
      writer: tombstoneWriter,
      first: -Number.MAX_VALUE,
      last: times.at(-maxTombstones - 1)!,
    }
  }

  /** Returns whether the key has other versions than before. */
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

    // A retired version still defeats older ones, since what retired it was newer than both.
    const isSuperseded = this.#isSuperseded(version)
    if (isSuperseded && losers.length === 0) return false

    // A spread would reserve room for 16 more versions of each key.
    this.#setVersions(key, isSuperseded ? tied : tied.concat(version))
    return true
  }

  /** Retires a range, and yields each key that loses a version by it. */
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

  /** How the retired ranges have changed since the last call, for the disk. */
  drainRangeMerges(): RangeMerge[] {
    const merges = this.#rangeMerges
    if (merges.length > 0) this.#rangeMerges = []
    return merges
  }

  /** Describes each invariant of the fields that does not hold. Only tests call it. */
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
        if (this.#isSuperseded(version)) yield `${key} has the retired version ${writer}:${serial}`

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
    // A version without a stamp takes a range of its own. An earlier release that goes on writing
    // would make these without end, so only a stamped winner retires it.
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

  /** At least the keys that have a version whose dot is new in a range. */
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
      // A range can have far more dots than there are keys, and far fewer.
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

/** One write can arrive under several entities, with a looser ceiling, or without its stamp. */
function isSameWrite(loser: Version, winner: Version): boolean {
  if (loser.writer === unknownWriter) return loser.hash === winner.hash
  return loser.writer === winner.writer && loser.serial === winner.serial
}

function* serialsBetween(first: number, last: number): Generator<number> {
  for (let serial = first; serial <= last; serial += 1) yield serial
}
