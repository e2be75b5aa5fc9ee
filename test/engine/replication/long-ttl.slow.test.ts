/** Tests a time to live that is longer than the longest delay of a Node.js timer. */
import type { VirtualCluster } from 'lampfield/testing'
import { afterEach, describe, expect, test, vi } from 'vitest'
import { systemClock } from '../../../src/engine/basics/clock.ts'
import { startVirtualCluster } from '../../support/virtual-cluster.ts'

const dayMs = 86_400_000
const ttlMs = 400 * dayMs
const nodeOptions = { channels: ['device_state', 'shared_db'] }

/** Pauses the servers meanwhile, because simulating the heartbeats of a year takes hours. */
async function skipToDay(cluster: VirtualCluster, day: number): Promise<void> {
  for (const { name } of cluster.servers) cluster.hub.pause(name)
  await cluster.pass(day * dayMs - cluster.clock.now())
  for (const { name } of cluster.servers) cluster.hub.resume(name)
  await cluster.pass(30_000)
}

const valuesOf = ({ servers }: VirtualCluster): unknown[][] =>
  servers.map(({ node }) => [
    node.get('shared_db', 'session/1'),
    node.get('device_state', 'Custom:job'),
  ])

/** Starts two servers. The first sets a lasting value and a state, each for 400 days. */
async function startWithValues() {
  const [cluster, a, b] = await startVirtualCluster(2, nodeOptions)
  await a.node.set('shared_db', 'session/1', 'jo', { ttlMs })
  await a.node.set('device_state', 'Custom:job', 'INUSE', { ttlMs })
  await cluster.pass(5000)
  return [cluster, a, b] as const
}

const both = ['jo', 'INUSE']
const neither = [undefined, undefined]

describe('a time to live of 400 days', () => {
  afterEach(() => void vi.useRealTimers())

  test('runs out on the last day, also after restarts', async () => {
    const [cluster, a, b] = await startWithValues()
    await skipToDay(cluster, 100)
    for (const server of [a, b]) {
      await server.stop()
      await server.start()
    }

    await skipToDay(cluster, 399.99)
    expect(valuesOf(cluster)).toEqual([both, both])
    await skipToDay(cluster, 400.01)
    expect(valuesOf(cluster)).toEqual([neither, neither])
  })

  test('is within the range of the system clock', () => {
    vi.useFakeTimers()
    const task = vi.fn<() => void>()
    const cancelledTask = vi.fn<() => void>()
    systemClock.after(ttlMs, task)
    const cancel = systemClock.after(ttlMs, cancelledTask)

    vi.advanceTimersByTime(ttlMs - 1)
    expect(task).not.toHaveBeenCalled()
    cancel()
    vi.advanceTimersByTime(1)
    expect(task).toHaveBeenCalledOnce()
    expect(cancelledTask).not.toHaveBeenCalled()
  })
})
