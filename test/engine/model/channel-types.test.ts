/** The types that an application gets from `defineChannel`. `npm run check` verifies them. */
import {
  defineChannel,
  isFiniteNumber,
  type DeviceState,
  type Entries,
  type Explanation,
  type Node,
  type SummaryOf,
} from 'lampfield'
import { describe, expect, expectTypeOf, test } from 'vitest'
import { FaithfulCluster } from '../../support/virtual-cluster.ts'

interface Load {
  calls: number
}
interface TotalLoad extends Load {
  servers: number
}

const isLoad = (value: any): value is Load => isFiniteNumber(value?.calls)
const reduce = (entries: Entries<Load>): TotalLoad => ({
  calls: entries.reduce((sum, { value }) => sum + value.calls, 0),
  servers: entries.length,
})
const definition = { name: 'load', value: isLoad, reducer: { name: 'total', reduce } }

describe("the type of a reducer's result", () => {
  test('is inferred if it is not a valid value', () => {
    const channel = defineChannel({
      name: 'load',
      value: isFiniteNumber,
      reducer: { name: 'count', reduce: (entries) => ({ servers: entries.length }) },
    })

    expectTypeOf<SummaryOf<typeof channel>>().toEqualTypeOf<{ servers: number }>()
  })

  // Inferring `TotalLoad` would break applications that use a value in place of a result.
  test("is the value's type if it only adds fields to a value", () => {
    const channel = defineChannel(definition)

    expectTypeOf<SummaryOf<typeof channel>>().toEqualTypeOf<Load>()
    expectTypeOf({ calls: 0 }).toExtend<SummaryOf<typeof channel>>()
  })

  test('has the added fields if both types are given', () => {
    const channel = defineChannel<Load, TotalLoad>(definition)

    expectTypeOf<SummaryOf<typeof channel>>().toEqualTypeOf<TotalLoad>()
  })
})

describe('the value of an explanation', () => {
  const channel = defineChannel<Load, TotalLoad>(definition)

  async function startNode(): Promise<Node> {
    const [server] = await new FaithfulCluster({ seed: 1 }).add(1, {
      channels: [channel, 'device_state'],
    })
    return server.node
  }

  test("has the type of the channel's result", async () => {
    const node = await startNode()
    await node.set(channel, 'support', { calls: 2 })
    const explanation = node.explain(channel, 'support')

    expect(explanation.value).toEqual({ calls: 2, servers: 1 })
    expectTypeOf(explanation.value).toEqualTypeOf<TotalLoad | undefined>()
    expectTypeOf(explanation).toExtend<Explanation>()
    expectTypeOf(node.explain('device_state', 'PJSIP/ann').value).toEqualTypeOf<
      DeviceState | undefined
    >()
    expectTypeOf(node.explain('load', 'support').value).toBeUnknown()
  })
})
