import { defineChannel, isFiniteNumber, type DeviceState, type WatchedChange } from 'lampfield'
import { describe, expect, expectTypeOf, onTestFinished, test, vi } from 'vitest'
import { ClusterState } from '../../../src/engine/model/cluster-state.ts'
import { FaithfulCluster, startVirtualCluster } from '../../support/virtual-cluster.ts'
import { waitUntil } from '../../support/virtual-wait.ts'

describe('watches of exact keys', () => {
  test('open without a scan of the channel, and each gets only its key', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const [a, b] = await cluster.add(2)
    const keys = Array.from({ length: 200 }, (_, index) => `PJSIP/${index}`)
    for (const key of keys) await a.node.set('device_state', key, 'INUSE')
    await waitUntil(cluster, () => b.node.list('device_state').length === keys.length, 10_000, 10)
    const scan = vi.spyOn(ClusterState.prototype, 'keys')
    onTestFinished(() => scan.mockRestore())

    const watches = keys.map((key) => b.node.watch(key, { initial: true }))
    const read = () => Promise.all(watches.map(async (watch) => (await watch.next()).value))
    expect(scan).not.toHaveBeenCalled()
    expect(await read()).toMatchObject(keys.map((key) => ({ key, after: 'INUSE' })))

    a.kill()
    expect(await cluster.letRun(read())).toMatchObject(
      keys.map((key) => ({ key, after: undefined })),
    )
  })

  test('continue when another watch of the key ends', async () => {
    const [server] = await new FaithfulCluster({ seed: 1 }).add(1)
    const { node } = server
    const [ended, ...open] = ['PJSIP/1', 'PJSIP/1', 'PJSIP/*'].map((key) => node.watch(key))

    await ended!.return!()
    await node.set('device_state', 'PJSIP/1', 'BUSY')

    for (const watch of open) expect((await watch.next()).value).toMatchObject({ after: 'BUSY' })
  })
})

describe('watch with a definition as its first argument', () => {
  const loads = defineChannel<number, string>({
    name: 'loads',
    value: isFiniteNumber,
    reducer: { name: 'joined', reduce: (entries) => entries.map(({ value }) => value).join() },
  })

  test('reports the changes of all keys by default', async () => {
    const [, { node }] = await startVirtualCluster(1, { channels: [loads] })
    await node.set(loads, 'mail', 1)
    const watch = node.watch(loads)
    await node.set(loads, 'web', 2)

    expect((await watch.next()).value).toMatchObject({ key: 'web', after: '2' })
  })

  test('takes a pattern and options', async () => {
    const [, { node }] = await startVirtualCluster(1, { channels: [loads] })
    await node.set(loads, 'mail', 1)
    await node.set(loads, 'web', 2)
    const controller = new AbortController()
    const watch = node.watch(loads, 'w*', { initial: true, signal: controller.signal })

    expect((await watch.next()).value).toMatchObject({ key: 'web', after: '2' })
    controller.abort()
    expect((await watch.next()).done).toBe(true)
  })

  test("infers the type of the reducer's result, as the other form does", async () => {
    type Changes<Summary> = AsyncIterableIterator<WatchedChange<Summary>>
    const [, { node }] = await startVirtualCluster(1, { channels: [loads, 'device_state'] })

    expectTypeOf(node.watch(loads)).toEqualTypeOf<Changes<string>>()
    expectTypeOf(node.watch(loads, '*', { initial: true })).toEqualTypeOf<Changes<string>>()
    expectTypeOf(node.watch('*', { channel: loads })).toEqualTypeOf<Changes<string>>()
    expectTypeOf(node.watch()).toEqualTypeOf<Changes<DeviceState>>()
    expectTypeOf<ReturnType<typeof node.watch<'device_state'>>>().toEqualTypeOf<
      Changes<DeviceState>
    >()
    // @ts-expect-error The options come after the pattern.
    expect(() => node.watch(loads, { initial: true })).toThrow('a pattern must be a string')
  })

  test('is advised when a node lacks the default channel', async () => {
    const [, { node }] = await startVirtualCluster(1, { channels: [loads] })
    expect(() => node.watch()).toThrow('write watch(channel, pattern)')
  })
})
