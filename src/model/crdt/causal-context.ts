/**
 * The causal context of the registers: a set of dots that only grows. It is stored as ranges, so a
 * million dots can take one record.
 */

/** The serial numbers of one writer from `first` to `last`. */
export interface DotRange {
  readonly writer: string
  readonly first: number
  readonly last: number
}

/** What adding a range has changed. */
export interface RangeMerge {
  /** The range that contains the added one now. */
  readonly merged: DotRange
  /** The earlier ranges that have become a part of it. */
  readonly absorbed: readonly DotRange[]
}

export class CausalContext {
  /**
   * The ranges of each writer.
   *
   * Invariant: no range is empty, and they are sorted, with at least one serial number between two
   * of them. So a set of dots has exactly one representation, and equal sets have equal checksums.
   */
  readonly #ranges = new Map<string, DotRange[]>()

  has(writer: string, serial: number): boolean {
    const ranges = this.#ranges.get(writer) ?? []
    const range = ranges[findRangeIndex(ranges, serial)]
    return range !== undefined && range.first <= serial
  }

  lastSerialOf(writer: string): number | undefined {
    return this.#ranges.get(writer)?.at(-1)?.last
  }

  /** Returns undefined if the set had all of the range already. */
  add({ writer, first, last }: DotRange): RangeMerge | undefined {
    const ranges = this.#ranges.get(writer) ?? []
    const start = findRangeIndex(ranges, first - 1)
    let end = start
    while ((ranges[end]?.first ?? Number.POSITIVE_INFINITY) <= last + 1) end += 1

    const absorbed = ranges.slice(start, end)
    if (
      absorbed.some((absorbedRange) => absorbedRange.first <= first && last <= absorbedRange.last)
    ) {
      return undefined
    }

    const merged = {
      writer,
      first: Math.min(first, absorbed[0]?.first ?? first),
      last: Math.max(last, absorbed.at(-1)?.last ?? last),
    }
    ranges.splice(start, absorbed.length, merged)
    this.#ranges.set(writer, ranges)
    return { merged, absorbed }
  }

  all(): DotRange[] {
    return [...this.#ranges.values()].flat()
  }

  /** Describes each invariant of the fields that does not hold. Only tests call it. */
  *invariantViolations(): Generator<string> {
    for (const [writer, ranges] of this.#ranges) {
      let previousLast = Number.NEGATIVE_INFINITY
      for (const { first, last } of ranges) {
        if (first > last) yield `the range ${first} to ${last} of ${writer} is empty`
        if (first <= previousLast + 1) yield `the ranges of ${writer} have no gap before ${first}`
        previousLast = last
      }
    }
  }
}

/** The parts of a grown range that none of the absorbed ones had. Some of them can be empty. */
export function* newlyCoveredRanges({ merged, absorbed }: RangeMerge): Generator<DotRange> {
  const { writer } = merged
  let { first } = merged
  for (const absorbedRange of absorbed) {
    yield { writer, first, last: absorbedRange.first - 1 }
    first = absorbedRange.last + 1
  }
  yield { writer, first, last: merged.last }
}

/** The index of the first range that does not end before the serial number. */
function findRangeIndex(ranges: readonly DotRange[], serial: number): number {
  let low = 0
  let high = ranges.length
  while (low < high) {
    const middle = (low + high) >> 1
    if (ranges[middle]!.last < serial) low = middle + 1
    else high = middle
  }
  return low
}
