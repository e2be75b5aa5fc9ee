import { defineChannel, isFiniteNumber } from 'lampfield'
import { describe, expect, test } from 'vitest'
import { FaithfulCluster } from '../../support/virtual-cluster.ts'

describe('a key that is lasting on only some nodes', () => {
  test('does not grow their causal context when another node rewrites it', async () => {
    const plain = defineChannel({ name: 'limits', value: isFiniteNumber })
    const cluster = new FaithfulCluster({ seed: 1 })
    const [reader] = await cluster.add(1, { channels: [{ ...plain, lasting: true }] })
    const [writer] = await cluster.add(1, { channels: [plain] })

    for (let value = 0; value < 20; value += 1) {
      await writer.node.set(plain, 'calls', value)
      await cluster.waitFor(() => reader.node.get(plain, 'calls') === value)
    }

    await cluster.waitFor(() => reader.node.internals.idleComponents !== undefined)
    const { merkleTree } = reader.node.internals.idleComponents!.lasting.registers.get('limits')!
    expect([...merkleTree.ranges()]).toEqual([])
  })
})
