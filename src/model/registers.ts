/**
 * The lasting keys of one channel, as a CRDT: the newest versions of each key, and the set of
 * retired versions, which only grows.
 *
 * Each write has a dot: its writer, which is one run of a node, and a serial number. A version that
 * loses against another one is retired, and never takes effect again. Retired dots are kept as
 * ranges, so a million of them take one record. The absence of a version means nothing: any part of
 * one state can be merged into another one, and an empty disk deletes nothing.
 *
 * A deletion is a version too, so it also defeats older writes that its node never saw. It can be
 * forgotten, because its victims stay retired.
 *
 * The merge needs no definition of the channel, so every node can relay it. Different values with
 * the same time are all kept for the reader.
 */
import { hash } from 'node:crypto'
import type { EntityId } from './entity-id.ts'
import type { Entry } from './reducer.ts'

/**
 * What the entry of a lasting key has after its value and time. Releases up to 0.4 ignore it, and
 * write none. The writer begins with the digits of its entity ID. `ttlMs` is 0 for a value that
 * does not expire, and `isBound` is 1 for one that ends with the run of its writer.
 */
export type Stamp = readonly [writer?: string, serial?: number, ttlMs?: number, isBound?: number]
export type Range = readonly [writer: string, first: number, last: number]

/** When a version expires, on the clock of the node that holds it. */
export interface End {
  readonly at: number
  /** Only of an estimate, which was made with a wall clock: when it has expired for certain. */
  readonly latestAt?: number
}

/** The value null is a deletion. */
export interface Version extends Entry {
  /**
   * A version without a stamp has the empty writer, and a hash of its content as its serial number.
   */
  readonly writer: string
  readonly serial: number
  readonly ttlMs: number
  readonly isBound: boolean
  readonly end: End | undefined
  /** 32 bits of its key, value, time and entity. */
  readonly hash: number
}

/**
 * Some buckets of a state. Merge the versions before the ranges, so that no key is empty in
 * between.
 */
export interface Delta {
  readonly versions: readonly (readonly [key: string, versions: readonly Version[]])[]
  readonly ranges: readonly Range[]
}

/** A timer of Node.js runs for less than 25 days. */
export const ttlMaxMs: number = 24 * 86_400_000
/**
 * Keys and ranges are spread over 64 groups of 64 buckets, each with a checksum. Two states are
 * compared from the top.
 */
export const fanOut = 64
/** Deletions are retired by their time, in one range of this writer. */
const deleter = '-'
const none: readonly Version[] = []

interface Bucket {
  readonly versions: Map<string, readonly Version[]>
  readonly ranges: Set<Range>
  sum: number
  /** The number of its last change. */
  mark: number
}

export class Registers {
  /** The checksums of the whole and of each group, and the number of the last change. */
  sum = 0
  readonly groups: Uint32Array = new Uint32Array(fanOut)
  mark = 0
  readonly #buckets = new Map<number, Bucket>()
  /** Of each writer: sorted, with gaps between them. */
  readonly #retired = new Map<string, Range[]>()
  /** The key of each value by its dot, and the time of each deletion by its key. */
  readonly #keys = new Map<string, Map<number, string>>()
  readonly #deletions = new Map<string, number>()

  /** `onRange` reports that a range has begun or grown, or has become a part of another one. */
  constructor(public onRange: (range: Range, isKept: boolean) => void = () => {}) {}

  /**
   * Versions up to this time can have been forgotten. A new write must be later, or a copy of one
   * of them could defeat it.
   */
  get horizon(): number {
    return this.#retired.get(deleter)?.at(-1)?.[2] ?? Number.NEGATIVE_INFINITY
  }

  /** All have the same time. */
  get(key: string): readonly Version[] {
    return this.#buckets.get(bucketOf(key))?.versions.get(key) ?? none
  }

  *entries(): Generator<readonly [key: string, versions: readonly Version[]]> {
    for (const { versions } of this.#buckets.values()) yield* versions
  }

  /**
   * Returns whether the key has other versions than before. A retired version still defeats older
   * ones.
   */
  add(key: string, version: Version): boolean {
    const held = this.get(key)
    const rival = held.find((each) => rank(each, version) >= 0)
    if (rival !== undefined) {
      this.#defeat(version, rival)
      return false
    }
    const losers = held.filter((each) => rank(version, each) > 0)
    for (const loser of losers) this.#defeat(loser, version)
    const isRetired = this.#isRetired(version)
    if (isRetired && losers.length === 0) return false
    this.#hold(key, [
      ...held.filter((each) => !losers.includes(each)),
      ...(isRetired ? [] : [version]),
    ])
    return true
  }

  /** Retires a range, and yields each key that loses a version by it. */
  *retire(range: Range): Generator<string> {
    for (const [first, last] of this.#cover(range)) {
      for (const key of this.#keysIn(range[0], first, last)) {
        const [held, kept] = [
          this.get(key),
          this.get(key).filter((version) => !this.#isRetired(version)),
        ]
        if (kept.length === held.length) continue
        this.#hold(key, kept)
        yield key
      }
    }
  }

  /**
   * The ranges that forget all but the newest `count` of the deletions and of these expired
   * versions.
   */
  surplus(expired: ReadonlyMap<string, Version>, count: number): Range[] {
    if (this.#deletions.size + expired.size <= count) return []
    const times = Float64Array.from([
      ...this.#deletions.values(),
      ...Array.from(expired.values(), ({ time }) => time),
    ]).sort()
    const horizon = times.at(-count - 1)!
    const dots = [...expired.values()].flatMap(({ writer, serial, time }): Range[] =>
      time <= horizon ? [[writer, serial, serial]] : [],
    )
    return [[deleter, -Number.MAX_VALUE, horizon], ...dots]
  }

  bucketSums(group: number): number[] {
    return Array.from(
      { length: fanOut },
      (_, bucket) => this.#buckets.get(group * fanOut + bucket)?.sum ?? 0,
    )
  }

  /**
   * What a node may lack that has these bucket sums in some groups, and had the same as this state
   * in all others at `mark`. The buckets that have changed since then are included, so that each
   * retired version comes with the one that replaced it.
   */
  delta(theirs: ReadonlyMap<number, readonly number[]>, mark: number): Delta {
    const [versions, ranges]: [Delta['versions'][number][], Range[]] = [[], []]
    for (const [number, bucket] of this.#buckets) {
      const sums = theirs.get(Math.floor(number / fanOut))
      if (sums === undefined ? bucket.mark <= mark : sums[number % fanOut] === bucket.sum) continue
      for (const entry of bucket.versions) versions.push(entry)
      for (const range of bucket.ranges) ranges.push(range)
    }
    return { versions, ranges }
  }

  /**
   * Versions of earlier releases take a range each, so only a stamped one retires them. And a copy
   * of the winner is no loser.
   */
  #defeat(loser: Version, winner: Version): void {
    const isCopy =
      loser.writer === ''
        ? loser.hash === winner.hash
        : loser.writer === winner.writer && loser.serial === winner.serial
    if (loser.value !== null && !isCopy && loser.writer + winner.writer !== '')
      this.#cover([loser.writer, loser.serial, loser.serial])
  }

  #isRetired({ writer, serial, value, time }: Version): boolean {
    if (value === null) return time <= this.horizon
    const ranges = this.#retired.get(writer) ?? []
    return (ranges[indexOf(ranges, serial)]?.[1] ?? Number.POSITIVE_INFINITY) <= serial
  }

  /** Adds a range to the retired ones. Returns its parts that are new. */
  #cover([writer, first, last]: Range): (readonly [first: number, last: number])[] {
    const ranges = this.#retired.get(writer) ?? this.#retired.set(writer, []).get(writer)!
    const start = indexOf(ranges, first - 1)
    let end = start
    while (end < ranges.length && ranges[end]![1] <= last + 1) end += 1
    const parts = ranges.slice(start, end)
    if (parts.some((part) => part[1] <= first && last <= part[2])) return []
    const joined: Range = [
      writer,
      Math.min(first, parts[0]?.[1] ?? first),
      Math.max(last, parts.at(-1)?.[2] ?? last),
    ]
    ranges.splice(start, parts.length, joined)
    for (const range of [...parts, joined]) {
      const bucket = this.#change(bucketOf(`${writer} ${range[1]}`), fnv(range.join()))
      bucket.ranges[range === joined ? 'add' : 'delete'](range)
      if (range === joined || range[1] !== joined[1]) this.onRange(range, range === joined)
    }
    const starts = [first, ...parts.map((part) => part[2] + 1)]
    return starts.map((from, index) => [from, (parts[index]?.[1] ?? last + 1) - 1] as const)
  }

  /** At least the keys that have a version with one of these dots. */
  *#keysIn(writer: string, first: number, last: number): Generator<string> {
    if (writer === deleter)
      return yield* [...this.#deletions].flatMap(([key, time]) => (time <= this.horizon ? key : []))
    const keys = this.#keys.get(writer) ?? new Map<number, string>()
    if (last - first >= keys.size)
      return yield* [...keys].flatMap(([serial, key]) =>
        first <= serial && serial <= last ? key : [],
      )
    for (let serial = first; serial <= last; serial += 1)
      if (keys.has(serial)) yield keys.get(serial)!
  }

  #hold(key: string, versions: readonly Version[]): void {
    const held = this.get(key)
    const bucket = this.#change(bucketOf(key), sumOf(held) ^ sumOf(versions))
    if (versions.length === 0) bucket.versions.delete(key)
    else bucket.versions.set(key, versions)
    this.#deletions.delete(key)
    for (const { writer, serial } of held) {
      const keys = this.#keys.get(writer)
      if (keys?.delete(serial) === true && keys.size === 0) this.#keys.delete(writer)
    }
    for (const { writer, serial, value, time } of versions) {
      if (value === null) this.#deletions.set(key, time)
      else
        this.#keys.set(
          writer,
          (this.#keys.get(writer) ?? new Map<number, string>()).set(serial, key),
        )
    }
  }

  #change(number: number, difference: number): Bucket {
    const bucket = this.#buckets.get(number) ?? {
      versions: new Map(),
      ranges: new Set(),
      sum: 0,
      mark: 0,
    }
    this.#buckets.set(number, bucket)
    ;[bucket.sum, this.sum, bucket.mark] = [
      (bucket.sum ^ difference) >>> 0,
      (this.sum ^ difference) >>> 0,
      (this.mark += 1),
    ]
    this.groups[Math.floor(number / fanOut)]! ^= difference
    return bucket
  }
}

/**
 * Other nodes wrote the stamp, so it can be anything. `endOf` gets the time to live of a version
 * that has one.
 */
export function versionOf(
  key: string,
  entity: EntityId,
  stored: readonly unknown[],
  endOf: (ttlMs: number) => End,
): Version {
  const [value, time, writer, serial, ttl, isBound] = stored as readonly [unknown, number, ...Stamp]
  const digest = hash('sha1', JSON.stringify([key, value, time, entity]), 'buffer')
  const isStamped =
    typeof writer === 'string' && writer.length > deleter.length && Number.isSafeInteger(serial)
  const ttlMs = isStamped && value !== null && Number.isFinite(ttl) ? Math.max(0, ttl!) : 0
  return {
    entity,
    value,
    time,
    writer: isStamped ? writer : '',
    serial: isStamped ? serial! : digest.readUIntBE(4, 6),
    ttlMs,
    isBound: isStamped && isBound === 1,
    end: ttlMs === 0 ? undefined : endOf(ttlMs),
    hash: digest.readInt32BE(),
  }
}

/** The shortest form. */
export const stampOf = ({
  writer,
  serial,
  ttlMs,
  isBound,
}: Pick<Version, 'writer' | 'serial' | 'ttlMs' | 'isBound'>): Stamp =>
  writer === ''
    ? []
    : isBound
      ? [writer, serial, ttlMs, 1]
      : ttlMs > 0
        ? [writer, serial, ttlMs]
        : [writer, serial]

/**
 * Positive if `a` defeats `b`, and 0 if they are the same. NaN for different values with the same
 * time, of which the reader's reducer chooses.
 */
function rank(a: Version, b: Version): number {
  if (a.time !== b.time) return a.time - b.time
  if (a.value === null ? b.value !== null : b.value === null) return a.value === null ? -1 : 1
  if (a.hash !== b.hash && JSON.stringify(a.value) !== JSON.stringify(b.value)) return Number.NaN
  // As in earlier releases, the higher entity ID wins. One write can arrive under several, and with
  // or without an estimated end.
  const [first, second] = [a.writer || digitsOf(a.entity), b.writer || digitsOf(b.entity)]
  return (
    order(first, second) ||
    a.serial - b.serial ||
    order(a.entity, b.entity) ||
    Number(isEstimate(b)) - Number(isEstimate(a))
  )
}

export const digitsOf = (entity: EntityId): string => entity.replaceAll(':', '')
const isEstimate = ({ end }: Version): boolean => end?.latestAt !== undefined
const order = (a: string, b: string): number => Number(a > b) - Number(a < b)

const sumOf = (versions: readonly Version[]): number =>
  versions.reduce(
    (sum, version) =>
      sum ^ fnv(`${version.hash} ${version.writer} ${version.serial} ${isEstimate(version)}`),
    0,
  )

const bucketOf = (text: string): number => fnv(text) % (fanOut * fanOut)

/** The hash FNV-1a, mixed once more so that its low bits depend on all of the text. */
function fnv(text: string): number {
  let bits = 0x811c9dc5
  for (let index = 0; index < text.length; index += 1)
    bits = Math.imul(bits ^ text.charCodeAt(index), 0x01000193)
  bits = Math.imul(bits ^ (bits >>> 16), 0x85ebca6b)
  return (bits ^ (bits >>> 13)) >>> 0
}

/** Of the first range that does not end before the serial number. */
function indexOf(ranges: readonly Range[], serial: number): number {
  let [low, high] = [0, ranges.length]
  while (low < high) {
    const middle = (low + high) >> 1
    if (ranges[middle]![2] < serial) low = middle + 1
    else high = middle
  }
  return low
}
