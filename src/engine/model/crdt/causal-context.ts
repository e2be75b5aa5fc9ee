/**
 * The causal context of the registers in registers.ts. It only ever grows, and stops an old write
 * from taking effect again. It is stored as ranges, so a million consecutive dots take a single
 * record.
 */

/** The dots of one writer with serial numbers from `first` to `last` inclusive. */
export interface DotRange {
  readonly writer: string
  readonly first: number
  readonly last: number
}

/** The result of adding a range to a `CausalContext`. */
export interface RangeMerge {
  /** The resulting range, which covers the added range and all ranges in `absorbed`. */
  readonly merged: DotRange
  /** The existing ranges that overlapped or adjoined the added range. `merged` replaces them. */
  readonly absorbed: readonly DotRange[]
}

export class CausalContext {
  /**
   * The ranges of superseded dots, by writer.
   *
   * Invariant: a writer's ranges are non-empty, sorted, and neither overlap nor adjoin. Every set
   * therefore has exactly one representation, so equal sets have equal checksums.
   */
  readonly #ranges = new Map<string, DotRange[]>()

  get writerCount(): number {
    return this.#ranges.size
  }

  has(writer: string, serial: number): boolean {
    const ranges = this.#ranges.get(writer) ?? []
    const range = ranges[findRangeIndex(ranges, serial)]
    return range !== undefined && range.first <= serial
  }

  /**
   * Adds a range of dots, and merges it with overlapping or adjoining ranges. Returns the merge, or
   * undefined if the causal context already contained the whole range.
   */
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
    // Most writers have one range for good, and `splice` would reserve room for 16 more.
    if (ranges.length === 0) this.#ranges.set(writer, [merged])
    else ranges.splice(start, absorbed.length, merged)
    return { merged, absorbed }
  }

  all(): DotRange[] {
    return [...this.#ranges.values()].flat()
  }

  /** Describes each violated invariant. Only tests call this. */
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

/**
 * Yields the dots that a merge newly added, as ranges. For example, if 1-9 absorbed the existing
 * range 4-6, yields 1-3 and 7-9. Some of the yielded ranges may be empty.
 */
export function* newlyCoveredRanges({ merged, absorbed }: RangeMerge): Generator<DotRange> {
  const { writer } = merged
  let { first } = merged
  for (const absorbedRange of absorbed) {
    yield { writer, first, last: absorbedRange.first - 1 }
    first = absorbedRange.last + 1
  }
  yield { writer, first, last: merged.last }
}

/** Returns the index of the first range that ends at or after `serial`, by binary search. */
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
