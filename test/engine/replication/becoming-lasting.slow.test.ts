/** Tests an update of an application that makes a channel lasting under its old name. */
import { defineChannel, isFiniteNumber } from 'lampfield'
import type { VirtualServer } from 'lampfield/testing'
import { describe, expect, test } from 'vitest'
import { addServers, FaithfulCluster } from '../../support/virtual-cluster.ts'

const before = defineChannel({ name: 'limits', value: isFiniteNumber })
const after = defineChannel({ name: 'limits', value: isFiniteNumber, lasting: true })

const valuesOn = ({ node }: VirtualServer): object => Object.fromEntries(node.snapshot('limits'))

async function startUpdate() {
  const cluster = new FaithfulCluster({ seed: 1 })
  const [old] = await addServers(cluster, 1, { channels: [before] })
  await old.node.set(before, 'calls', 1)
  await old.node.set(before, 'rooms', 1)
  const [updated] = await addServers(cluster, 1, { channels: [after] })
  await cluster.pass(10_000)

  /** Expects the values on both servers, during the update and after it. */
  async function finishUpdate(expected: object): Promise<void> {
    await cluster.pass(15_000)
    expect([old, updated].map(valuesOn)).toEqual([expected, expected])
    expect(old.node.conditions().map(({ kind }) => kind)).not.toContain('value-refused')

    await old.stop()
    await old.start({ channels: [after] })
    await cluster.pass(5000)
    expect([old, updated].map(valuesOn)).toEqual([expected, expected])
  }
  return { cluster, old, updated, finishUpdate }
}

describe('a channel that becomes lasting', () => {
  test.for(['old', 'updated'] as const)('loses a key that the %s server deletes', async (which) => {
    const update = await startUpdate()
    await update[which].node.unset('limits', 'calls')
    await update.finishUpdate({ rooms: 1 })
  })

  test('loses a key that the old server deletes while the updated one is down', async () => {
    const { cluster, old, updated, finishUpdate } = await startUpdate()
    await updated.stop()
    await old.node.unset(before, 'calls')
    await cluster.pass(1000)
    await updated.start()
    await finishUpdate({ rooms: 1 })
  })

  test('loses a key that the old server deletes right after it has set it', async () => {
    const { cluster, old, finishUpdate } = await startUpdate()
    await old.node.set(before, 'seats', 1)
    await cluster.pass(100)
    await old.node.unset(before, 'seats')
    await finishUpdate({ calls: 1, rooms: 1 })
  })

  test.for(['calls', 'seats'])(
    'keeps %s if it is deleted and set in one millisecond',
    async (key) => {
      const { old, finishUpdate } = await startUpdate()
      await old.node.set(before, key, 2)
      await old.node.unset(before, key)
      await old.node.set(before, key, 2)
      await finishUpdate({ calls: 1, rooms: 1, [key]: 2 })
    },
  )

  test('keeps a later write of the updated server', async () => {
    const { cluster, old, updated, finishUpdate } = await startUpdate()
    await updated.node.set(after, 'calls', 2)
    await cluster.pass(1000)
    await old.node.unset(before, 'calls')
    await finishUpdate({ calls: 2, rooms: 1 })
  })

  test('keeps the persistent values of an updated writer on the old servers', async () => {
    const persistent = defineChannel({ name: 'limits', value: isFiniteNumber, persistent: true })
    const cluster = new FaithfulCluster({ seed: 1 })
    const [writer, old] = await addServers(cluster, 2, { channels: [persistent] })
    await writer.node.set(persistent, 'calls', 1)
    await writer.node.set(persistent, 'rooms', 1, { ttlMs: 60_000 })
    await cluster.pass(5000)

    await writer.stop()
    await writer.start({ channels: [after] })
    await cluster.pass(20_000)
    expect(valuesOn(old)).toEqual({ calls: 1, rooms: 1 })

    await cluster.pass(60_000)
    expect(valuesOn(writer)).toEqual({ calls: 1 })
  })

  test('keeps the values of other servers after the update is rolled back', async () => {
    const { cluster, old, updated } = await startUpdate()
    await updated.stop()
    await updated.start({ channels: [before] })
    await cluster.pass(15_000)

    await updated.node.set(before, 'calls', 2)
    await updated.node.unset(before, 'calls')
    await cluster.pass(30_000)
    expect([old, updated].map(({ node }) => node.get(before, 'calls'))).toEqual([1, 1])
  })
})

describe('a device that becomes a shared switch', () => {
  test('keeps its state when a server without the pattern withdraws its report', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const [old] = await addServers(cluster, 1, { latestDevices: ['Custom:door'] })
    const [updated] = await addServers(cluster, 1, { latestDevices: ['Custom:night'] })
    await old.node.set('device_state', 'Custom:night', 'INUSE')
    await cluster.pass(10_000)

    await old.node.unset('device_state', 'Custom:night')
    await cluster.pass(10_000)
    expect(updated.node.get('device_state', 'Custom:night')).toBe('INUSE')
  })
})
