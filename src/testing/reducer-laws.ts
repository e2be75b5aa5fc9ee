/** A property-based test that applications can run on their own reducers. */
import assert from 'node:assert/strict'
import type { Entries, Entry, Reducer } from '../engine/model/reducer.ts'
import { seededRandom } from './virtual-clock.ts'
import { entityIdOf } from './virtual-cluster.ts'

/**
 * Asserts that a reducer is safe to use in a cluster: it must be deterministic, return plain data,
 * and leave its input unchanged. The reducer is run on `runs` (default: 200) random lists of
 * entries, whose values come from the `value` callback. A failure message includes the entries and
 * the seed.
 *
 * @example
 * ```ts
 * import { sumReducer } from 'lampfield'
 * import { assertReducerLaws } from 'lampfield/testing'
 *
 * assertReducerLaws(sumReducer, (random) => Math.floor(random() * 100), { seed: 1 })
 * ```
 */
export function assertReducerLaws<Value, Summary>(
  reducer: Reducer<Value, Summary>,
  value: (random: () => number) => Value,
  { seed, runs = 200 }: { readonly seed: number; readonly runs?: number | undefined },
): void {
  const random = seededRandom(seed)
  for (let run = 0; run < runs; run += 1) {
    const count = 1 + Math.floor(random() * 5)
    const entries = Array.from({ length: count }, (_, index): Entry<Value> => {
      return Object.freeze({
        entity: entityIdOf(index + 1),
        value: value(random),
        time: Math.floor(random() * 5),
      })
    }) as unknown as Entries<Value>
    const entriesJson = JSON.stringify(entries)
    const formatFailure = (reason: string): string =>
      `${reducer.name}: ${reason} for ${entriesJson} (seed ${seed})`
    const result = reducer.reduce(entries)
    assert.deepEqual(reducer.reduce(entries), result, formatFailure('the second result differs'))
    assert.deepEqual(
      JSON.parse(JSON.stringify(result)),
      result,
      formatFailure('the result is not plain data'),
    )
    assert.equal(JSON.stringify(entries), entriesJson, formatFailure('it changed the entries'))
  }
}
