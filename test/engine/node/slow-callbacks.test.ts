/** Tests that slow reducers and listeners do not block a node while it applies a burst. */
import { defineChannel, isFiniteNumber } from 'lampfield'
import { expect, test } from 'vitest'
import { addServers, FaithfulCluster } from '../../support/virtual-cluster.ts'
import { waitUntilAllAlive } from '../../support/virtual-wait.ts'

const keyCount = 1000

test.each(['reducer', 'listener'])(
  'a %s of 2 ms blocks its node for 100 ms at most',
  async (slow) => {
    let onCall = (_place: string): void => {}
    const reduce = (entries: readonly unknown[]): number => {
      onCall('reducer')
      return entries.length
    }
    const users = defineChannel({
      name: 'users',
      value: isFiniteNumber,
      reducer: { name: 'count', reduce },
    })
    const cluster = new FaithfulCluster({ seed: 1 })
    const [writer, reader] = await addServers(cluster, 2, { channels: [users] })
    await waitUntilAllAlive(cluster)
    await cluster.pass(2000)
    reader.node.addEventListener('change', () => onCall('listener'))

    for (let user = 0; user < keyCount; user += 1) void writer.node.set(users, `user${user}`, 1)

    // Only the reader calls back from here on. A timer runs as soon as its process is free again.
    let blockedMs = 0
    let longestMs = 0
    onCall = (place) => {
      if (place !== slow) return
      if (blockedMs === 0) cluster.clock.after(0, () => (blockedMs = 0))
      blockedMs += 2
      longestMs = Math.max(longestMs, blockedMs)
      // The node sees the time that the callback took when it next reads its clock.
      reader.workMs = blockedMs > 8 ? 8 : 0
    }
    await cluster.waitFor(() => reader.node.list(users).length === keyCount)

    expect(longestMs).toBeGreaterThan(0)
    expect(longestMs).toBeLessThanOrEqual(100)
  },
)
