/** Checks that any number of values, watches, listeners and calls can share one `AbortSignal`. */
import { getEventListeners } from 'node:events'
import type { Node } from 'lampfield'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { onAbort } from '../../../src/engine/basics/abort.ts'
import { startVirtualCluster } from '../../support/virtual-cluster.ts'

const keys = Array.from({ length: 20 }, (_, index) => `PJSIP/${index}`)
const countListeners = (signal: AbortSignal): number => getEventListeners(signal, 'abort').length

type Use = (node: Node, key: string, signal: AbortSignal) => unknown

const uses: Record<string, Use> = {
  set: (node, key, signal) => node.set('device_state', key, 'INUSE', { signal }),
  watch: (node, key, signal) => node.watch(key, { signal }).next(),
  addEventListener: (node, _key, signal) => node.addEventListener('change', () => {}, { signal }),
  until: (node, _key, signal) => node.until(() => false, { signal }),
  settled: (node, _key, signal) => node.settled({ signal }),
  check: (node, _key, signal) => node.check({ signal }),
}

describe('a signal that many calls share', () => {
  test.for(Object.entries(uses))('has one listener for all calls of %s', async ([, use]) => {
    const [cluster, { node }] = await startVirtualCluster(2)
    const controller = new AbortController()

    const calls = Promise.allSettled(keys.map((key) => use(node, key, controller.signal)))
    expect(countListeners(controller.signal)).toBe(1)

    controller.abort()
    await cluster.letRun(calls)
    expect(node.list('device_state')).toEqual([])
    expect(countListeners(controller.signal)).toBe(0)
  })

  test('keeps its listener until the last value is gone, and can be used again', async () => {
    const [, { node }] = await startVirtualCluster(1)
    const controller = new AbortController()
    const { signal } = controller
    for (const key of keys) await node.set('device_state', key, 'INUSE', { signal })

    for (const key of keys.slice(1)) await node.unset('device_state', key)
    expect(countListeners(signal)).toBe(1)
    await node.set('device_state', keys[0]!, 'BUSY')
    expect(countListeners(signal)).toBe(0)

    await node.set('device_state', keys[1]!, 'INUSE', { signal })
    controller.abort()
    expect(node.list('device_state')).toEqual([{ key: keys[0], value: 'BUSY' }])
  })

  test('runs the remaining callbacks after one has thrown, and then reports the error', () => {
    const microtasks = vi.spyOn(globalThis, 'queueMicrotask').mockImplementation(() => {})
    onTestFinished(() => microtasks.mockRestore())
    const controller = new AbortController()
    const second = vi.fn()
    onAbort(controller.signal, () => {
      throw new Error('the first callback failed')
    })
    onAbort(controller.signal, second)

    controller.abort()

    expect(second).toHaveBeenCalledOnce()
    expect(microtasks.mock.lastCall![0]).toThrow('the first callback failed')
  })
})
