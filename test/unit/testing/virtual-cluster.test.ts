/** The waits of `lampfield/testing` give a test the right verdict. */
import { setTimeout as sleep } from 'node:timers/promises'
import { VirtualCluster } from 'lampfield/testing'
import { describe, expect, test } from 'vitest'

describe('a virtual cluster', () => {
  test('waitFor advances time only until the condition holds', async () => {
    const cluster = new VirtualCluster({ seed: 1 })
    const isDue = (): boolean => cluster.clock.now() >= 300

    await cluster.waitFor(isDue)
    await cluster.waitFor(isDue)

    expect(cluster.clock.now()).toBe(300)
  })

  test('waitFor rejects with its limit and its condition', async () => {
    const cluster = new VirtualCluster({ seed: 1 })

    await expect(cluster.waitFor(() => cluster.servers.length > 0, 500)).rejects.toThrow(
      /within 500 ms .*cluster\.servers\.length > 0/,
    )
  })

  test('letRun rejects when a promise is still pending after 10 seconds', async () => {
    const cluster = new VirtualCluster({ seed: 1 })
    const late = new Promise<void>((resolve) => cluster.clock.after(10_001, resolve))

    await expect(cluster.letRun(late)).rejects.toThrow('still pending after 10000 ms')
  })

  test('letRun returns the result of real I/O', async () => {
    const cluster = new VirtualCluster({ seed: 1 })

    expect(await cluster.letRun(sleep(1, 'read'))).toBe('read')
  })
})
