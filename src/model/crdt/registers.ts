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
import { Buckets } from './buckets.ts'
import { gapsOf, RetiredDots, type Growth, type Range } from './retired.ts'
import { compareVersions, noWriter, type Dot, type Version } from './version.ts'

/** Deletions are retired by their time, as if that were a serial number of this writer. */
export const deleter = '-'

export class Registers {
  /**
   * The Merkle tree, which also stores the versions. Callers only read it.
   *
   * Invariant: the versions of a key tie with each other: they are different values with one time.
   *
   * Invariant: no version is retired, except while a call of `retire` is paused.
   */
  readonly buckets: Buckets = new Buckets()
  /**
   * The causal context.
   *
   * Invariant: `buckets` contains exactly these ranges, so that a sync finds and sends them.
   */
  readonly #retired = new RetiredDots()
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
  readonly #deletions = new Map<string, number>()
  #growths: Growth[] = []

  /**
   * Versions up to this time can have been forgotten. A new write must be later, or a copy of one
   * of them could defeat it.
   */
  get horizon(): number {
    return this.#retired.lastOf(deleter) ?? Number.NEGATIVE_INFINITY
  }

  get valueCount(): number {
    return this.buckets.keyCount - this.#deletions.size
  }

  get deletionCount(): number {
    return this.#deletions.size
  }

  /** The newest versions of a key. All have the same time. */
  get(key: string): readonly Version[] {
    return this.buckets.get(key)
  }

  hasRetired({ writer, serial }: Dot): boolean {
    return this.#retired.has(writer, serial)
  }

  /** The range that forgets all but the newest `count` deletions, if there are more. */
  surplus(count: number): Range | undefined {
    if (this.#deletions.size <= count) return undefined

    const times = Float64Array.from(this.#deletions.values()).sort()
    return { writer: deleter, first: -Number.MAX_VALUE, last: times.at(-count - 1)! }
  }

  /** Returns whether the key has other versions than before. */
  add(key: string, version: Version): boolean {
    const held = this.get(key)
    const rival = held.find((each) => ['wins', 'same'].includes(compareVersions(each, version)))
    if (rival !== undefined) {
      this.#defeat(version, rival)
      return false
    }

    const tied = held.filter((each) => compareVersions(version, each) === 'tie')
    const losers = held.filter((each) => !tied.includes(each))
    for (const loser of losers) this.#defeat(loser, version)

    // A retired version still defeats older ones, since what retired it was newer than both.
    const isRetired = this.#isRetired(version)
    if (isRetired && losers.length === 0) return false

    // A spread would reserve room for 16 more versions of each key.
    this.#set(key, isRetired ? tied : tied.concat(version))
    return true
  }

  /** Retires a range, and yields each key that loses a version by it. */
  *retire(range: Range): Generator<string> {
    const growth = this.#cover(range)
    if (growth === undefined) return

    for (const key of this.#keysIn(growth)) {
      const held = this.get(key)
      const kept = held.filter((version) => !this.#isRetired(version))
      if (kept.length === held.length) continue

      this.#set(key, kept)
      yield key
    }
  }

  /** How the retired ranges have changed since the last call, for the disk. */
  takeGrowths(): Growth[] {
    const growths = this.#growths
    if (growths.length > 0) this.#growths = []
    return growths
  }

  /** Describes each invariant of the fields that does not hold. Only tests call it. */
  *invariantViolations(): Generator<string> {
    yield* this.#retired.invariantViolations()

    const ranges = this.#retired.all()
    const rangesInTree = new Set(this.buckets.ranges())
    if (ranges.length !== rangesInTree.size || !ranges.every((range) => rangesInTree.has(range))) {
      yield 'the Merkle tree and the causal context have different ranges'
    }

    const deletions = new Map<string, number>()
    const keysByDot = new Map<string, Map<number, string>>()
    for (const [key, versions] of this.buckets.entries()) {
      for (const version of versions) {
        const { kind, writer, serial, time } = version
        const ties = (other: Version): boolean => compareVersions(version, other) === 'tie'
        if (!versions.every((other) => other === version || ties(other))) {
          yield `${key} has versions that do not tie`
        }
        if (this.#isRetired(version)) yield `${key} has the retired version ${writer}:${serial}`

        if (kind === 'deletion') deletions.set(key, time)
        else keysByDot.set(writer, (keysByDot.get(writer) ?? new Map()).set(serial, key))
      }
    }
    if (!isDeepStrictEqual(this.#deletions, deletions)) yield 'the index of tombstones is wrong'
    if (!isDeepStrictEqual(this.#keysByDot, keysByDot)) yield 'the index of dots is wrong'
  }

  #defeat(loser: Version, winner: Version): void {
    if (loser.kind === 'deletion' || isCopy(loser, winner)) return
    // A version without a stamp takes a range of its own. An earlier release that goes on writing
    // would make these without end, so only a stamped winner retires it.
    if (loser.writer === noWriter && winner.writer === noWriter) return

    this.#cover({ writer: loser.writer, first: loser.serial, last: loser.serial })
  }

  #isRetired({ kind, writer, serial, time }: Version): boolean {
    return kind === 'deletion' ? time <= this.horizon : this.#retired.has(writer, serial)
  }

  #cover(range: Range): Growth | undefined {
    const growth = this.#retired.add(range)
    if (growth === undefined) return undefined

    for (const part of growth.absorbed) this.buckets.deleteRange(part)
    this.buckets.addRange(growth.joined)
    this.#growths.push(growth)
    return growth
  }

  /** At least the keys that have a version whose dot is new in a range. */
  *#keysIn(growth: Growth): Generator<string> {
    const { writer } = growth.joined
    if (writer === deleter) {
      const { horizon } = this
      const forgotten: string[] = []
      for (const [key, time] of this.#deletions) {
        if (time <= horizon) forgotten.push(key)
      }
      yield* forgotten
      return
    }

    const keys = this.#keysByDot.get(writer) ?? new Map<number, string>()
    for (const { first, last } of gapsOf(growth)) {
      // A range can have far more dots than there are keys, and far fewer.
      const serials = last - first < keys.size ? serialsFrom(first, last) : [...keys.keys()]
      for (const serial of serials) {
        const key = first <= serial && serial <= last ? keys.get(serial) : undefined
        if (key !== undefined) yield key
      }
    }
  }

  #set(key: string, versions: readonly Version[]): void {
    for (const version of this.get(key)) this.#unindex(key, version)
    for (const version of versions) this.#index(key, version)
    this.buckets.set(key, versions)
  }

  #index(key: string, { kind, writer, serial, time }: Version): void {
    if (kind === 'deletion') {
      this.#deletions.set(key, time)
      return
    }

    const keys = this.#keysByDot.get(writer) ?? new Map<number, string>()
    keys.set(serial, key)
    this.#keysByDot.set(writer, keys)
  }

  #unindex(key: string, { kind, writer, serial }: Version): void {
    if (kind === 'deletion') {
      this.#deletions.delete(key)
      return
    }

    const keys = this.#keysByDot.get(writer)
    keys?.delete(serial)
    if (keys?.size === 0) this.#keysByDot.delete(writer)
  }
}

/** One write can arrive under several entities, with a looser ceiling, or without its stamp. */
function isCopy(loser: Version, winner: Version): boolean {
  if (loser.writer === noWriter) return loser.hash === winner.hash
  return loser.writer === winner.writer && loser.serial === winner.serial
}

function* serialsFrom(first: number, last: number): Generator<number> {
  for (let serial = first; serial <= last; serial += 1) yield serial
}
