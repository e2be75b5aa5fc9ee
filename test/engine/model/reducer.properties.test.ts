import { describe, expect, test } from 'vitest'
import { defineChannel } from '../../../src/pbx/node.ts'
import { ClusterState } from '../../../src/engine/model/cluster-state.ts'
import { deviceStates } from '../../../src/pbx/states/device-state.ts'
import {
  latestReducer,
  maxReducer,
  minReducer,
  sumReducer,
  unionReducer,
  type Entry,
  type Reducer,
} from '../../../src/engine/model/reducer.ts'
import { deviceStateReducer, mailboxReducer } from '../../../src/pbx/states/reducers.ts'
import { fc } from '../../support/properties.ts'

/** Returns the reduced state of a key after its entries have arrived in the given order. */
function stateAfter(reducer: Reducer<any>, entries: readonly Entry[]): unknown {
  const channel = defineChannel({ name: 'any', value: (_): _ is unknown => true, reducer })
  const state = new ClusterState(channel, { emit() {} })
  for (const { entity, ...entry } of entries) {
    state.recompute('key', [{ entity, isActive: true, get: () => entry }])
  }
  return state.get('key')
}

/**
 * Generates entries from up to eight servers, paired with a shuffled copy. There are only three
 * possible timestamps, so that ties are frequent.
 */
const entriesInTwoOrders = (value: fc.Arbitrary<unknown>) =>
  fc
    .array(fc.record({ value, time: fc.nat(2) }), { minLength: 1, maxLength: 8 })
    .map((all) => all.map((entry, index) => ({ ...entry, entity: `02:00:00:00:00:0${index}` })))
    .chain((all) => fc.tuple(fc.constant(all), fc.shuffledSubarray(all, { minLength: all.length })))

/** Multiples of 0.1, chosen because their floating-point sum depends on the order of addition. */
const tenths = fc.integer().map((number) => number / 10)

describe('the order in which entries arrive does not matter (invariant 2)', () => {
  test.for<[string, Reducer<any>, fc.Arbitrary<unknown>]>([
    ['deviceStateReducer', deviceStateReducer, fc.constantFrom(...deviceStates)],
    [
      'mailboxReducer',
      mailboxReducer,
      fc.record({ newMessages: fc.nat(2), oldMessages: fc.nat(2) }),
    ],
    ['latestReducer', latestReducer(), fc.string()],
    ['sumReducer', sumReducer, tenths],
    ['maxReducer', maxReducer, tenths],
    ['minReducer', minReducer, tenths],
    ['unionReducer', unionReducer, fc.array(fc.nat(5))],
  ])('to %s', async ([, reducer, values]) => {
    await fc.assert(
      fc.property(entriesInTwoOrders(values), ([entries, shuffled]) => {
        const state = stateAfter(reducer, entries)

        expect(state).toBeDefined()
        expect(stateAfter(reducer, shuffled)).toEqual(state)
      }),
    )
  })
})
