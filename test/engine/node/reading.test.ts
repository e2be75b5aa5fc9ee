import { createNode, defineChannel, type EntryView } from 'lampfield'
import { describe, expect, expectTypeOf, test } from 'vitest'
import { addServers, startVirtualCluster } from '../../support/virtual-cluster.ts'

const callers = defineChannel({
  name: 'callers',
  value: (value): value is string | null => value === null || typeof value === 'string',
})

describe('until', () => {
  test('rejects, rather than throws, on a node that is not running', async () => {
    await expect(createNode().until(() => true)).rejects.toMatchObject({ code: 'not-running' })
  })
})

describe('isReady', () => {
  test('is false before the start', () => {
    expect(createNode().isReady()).toBe(false)
  })

  test('becomes true with the values of the cluster, which wakes until', async () => {
    const channels = [defineChannel({ ...callers, lasting: true })]
    const [cluster, first] = await startVirtualCluster(1, { channels })
    await first.node.set(callers, 'line1', 'Ann')
    const [{ node }] = await addServers(cluster, 1, { channels })
    expect(node.isReady()).toBe(false)

    const firstRead = node.until(() => node.isReady()).then(() => node.get(callers, 'line1'))
    expect(await cluster.letRun(firstRead)).toBe('Ann')
  })

  test('is false during and after the stop', async () => {
    const [cluster, { node }] = await startVirtualCluster(1)
    await cluster.letRun(node.until(() => node.isReady()))

    const stopped = node.stop()
    expect(node.isReady()).toBe(false)
    await stopped
    expect(node.isReady()).toBe(false)
  })
})

describe('an entry event', () => {
  test('distinguishes the value null from a removal, for a key that is not lasting', async () => {
    const [cluster, writer, reader] = await startVirtualCluster(2, { channels: [callers] })
    const values: unknown[] = []
    reader.node.addEventListener('entry', ({ detail }) => values.push(detail.value))

    await writer.node.set(callers, 'line1', null)
    await writer.node.unset(callers, 'line1')
    await cluster.waitFor(() => values.length === 2)

    expect(values).toStrictEqual([null, undefined])
  })
})

describe('entries', () => {
  test('returns an iterator, and says so in its type', async () => {
    const [, server] = await startVirtualCluster(1, { channels: [callers] })
    await server.node.set(callers, 'line1', 'Ann')

    const entries = server.node.entries(callers)

    expectTypeOf(entries).toEqualTypeOf<IterableIterator<EntryView<string | null>>>()
    expect(entries.next().value).toMatchObject({ key: 'line1', value: 'Ann' })
  })
})
