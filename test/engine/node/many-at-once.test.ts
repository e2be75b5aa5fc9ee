/** Checks that many waits, listeners and expiries share their timers, and take turns. */
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { EventQueue } from '../../../src/engine/basics/event-queue.ts'
import { ExpiryTimers } from '../../../src/engine/replication/expiry-timers.ts'
import { conditionPollIntervalMs } from '../../../src/engine/basics/waiting.ts'
import { createNode } from '../../../src/index.ts'
import { FaithfulCluster, startVirtualCluster } from '../../support/virtual-cluster.ts'

const keys = Array.from({ length: 100 }, (_, index) => `PJSIP/${index}`)

describe('pending calls of until', () => {
  test('share one subscription and one timer, which end with the last call', async () => {
    const [cluster, { node }] = await startVirtualCluster(1)
    const subscribe = vi.spyOn(node, 'addEventListener')
    const setTimer = vi.spyOn(cluster.clock, 'after')
    const countPolls = (): number =>
      setTimer.mock.calls.filter(([delayMs]) => delayMs === conditionPollIntervalMs).length

    const waits = keys.map((key) => node.until(() => node.get('device_state', key)))
    expect(subscribe).toHaveBeenCalledTimes(4)
    expect(countPolls()).toBe(1)

    for (const key of keys) await node.set('device_state', key, 'INUSE')
    expect(await Promise.all(waits)).toEqual(keys.map(() => 'INUSE'))
    expect(subscribe.mock.lastCall![2]!.signal!.aborted).toBe(true)
  })

  test('are not affected by a condition that throws, or by a call that is aborted', async () => {
    const [cluster, { node }] = await startVirtualCluster(1)
    const controller = new AbortController()
    let isDue = false
    const waits = Promise.allSettled([
      node.until(() => isDue && JSON.parse('{')),
      node.until(() => false, { signal: controller.signal }),
      node.until(() => isDue),
    ])

    controller.abort()
    isDue = true

    expect(await cluster.letRun(waits)).toMatchObject([
      { reason: { name: 'SyntaxError' } },
      { reason: { code: 'aborted' } },
      { value: true },
    ])
  })
})

test('a listener that is added during an event gets only later events', async () => {
  const [, { node }] = await startVirtualCluster(1)
  const added = vi.fn()
  node.addEventListener('change', () => node.addEventListener('change', added))

  for (const key of keys.slice(0, 3)) await node.set('device_state', key, 'INUSE')

  expect(added).toHaveBeenCalledTimes(2)
})

test('a watch reports its backlog in order, whatever changes between two reads', async () => {
  const [, { node }] = await startVirtualCluster(1)
  const watch = node.watch()
  const readKey = async (): Promise<string> => (await watch.next()).value.key
  for (const key of ['a', 'b', 'c']) await node.set('device_state', `Custom:${key}`, 'INUSE')

  expect(await readKey()).toBe('Custom:a')
  await node.set('device_state', 'Custom:a', 'BUSY')
  await node.unset('device_state', 'Custom:b')
  expect([await readKey(), await readKey()]).toEqual(['Custom:c', 'Custom:a'])
  await node.set('device_state', 'Custom:d', 'BUSY')
  expect(await readKey()).toBe('Custom:d')
})

describe('a single value with a time to live', () => {
  test('is gone for a later timer, even if a stall makes both timers due together', async () => {
    const [cluster, server] = await startVirtualCluster(1)
    await server.node.set('device_state', 'PJSIP/alice', 'INUSE', { ttlMs: 20 })
    cluster.hub.pause(server.name)
    await cluster.pass(100)

    cluster.hub.resume(server.name)

    expect(server.node.get('device_state', 'PJSIP/alice')).toBeUndefined()
  })
})

describe('values that expire at the same moment', () => {
  test.for([
    ['device_state', 'INUSE'],
    ['shared_db', 'spam'],
  ] as const)('leave turns for other work in %s', async ([channel, value]) => {
    // On this clock each expiry takes a millisecond, and the test decides when long timers fire.
    let elapsedMs = 0
    const longTimers = new Set<() => void>()
    const node = createNode({
      channels: [channel],
      mdns: false,
      listen: ['127.0.0.1:0'],
      clock: {
        wallMs: () => Date.UTC(2025, 0, 1) + elapsedMs,
        now: () => elapsedMs,
        after(delayMs, task) {
          const immediate = delayMs <= 0 ? setImmediate(task) : undefined
          if (delayMs === 3_600_000) longTimers.add(task)
          return () => {
            clearImmediate(immediate)
            longTimers.delete(task)
          }
        },
      },
    })
    await node.start()
    onTestFinished(() => node.stop({ handOverMs: 0 }))
    for (const key of [...keys, ...keys.map((each) => `${each}-2`)]) {
      await node.set(channel, key, value, { ttlMs: 3_600_000 })
    }
    node.addEventListener('change', () => (elapsedMs += 1))

    elapsedMs = 3_600_000
    for (const task of Array.from(longTimers)) task()
    const countsByTurn = new Set<number>()
    for (let turn = 0; turn < keys.length; turn += 1) {
      await new Promise(setImmediate)
      countsByTurn.add(node.list(channel).length)
    }

    expect(node.list(channel)).toEqual([])
    expect(countsByTurn.size).toBeGreaterThan(10)
  })

  test('all expire although one task throws, except those that are cancelled', async () => {
    const { clock } = new FaithfulCluster({ seed: 1 })
    const onError = vi.fn()
    const timers = new ExpiryTimers(clock, new EventQueue(clock, { onEvent() {}, onError }))
    const [cancelled, last] = [vi.fn(), vi.fn()]
    // The first tasks of a burst run in their own timers.
    for (let count = 0; count < 100; count += 1) timers.after(10, () => {})
    timers.after(10, () => {
      cancel()
      throw new Error('the first task failed')
    })
    const cancel = timers.after(10, cancelled)
    timers.after(10, last)

    await clock.advance(10)

    expect(onError).toHaveBeenCalledOnce()
    expect(cancelled).not.toHaveBeenCalled()
    expect(last).toHaveBeenCalledOnce()
  })
})
