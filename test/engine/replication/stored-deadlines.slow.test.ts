/** Tests values whose time to live is longer than the time between two restarts. */
import type { VirtualServer } from 'lampfield/testing'
import { describe, expect, test } from 'vitest'
import { startVirtualCluster } from '../../support/virtual-cluster.ts'

const db = 'shared_db'
const key = 'session/1'
const hourMs = 3_600_000
const ttlMs = 24 * hourMs
const options = { channels: [db], heartbeatMs: 60_000 }

/** Counts hidden values too. */
const heldCountOf = ({ node }: VirtualServer): number | undefined =>
  node.channels().find(({ channel }) => channel === db)?.lastingValues

async function restart(server: VirtualServer): Promise<void> {
  await server.stop()
  await server.start()
}

describe('a value with a time to live of a day', () => {
  test.for(['author', 'reader'])(
    'is freed by its %s despite a restart and a crash',
    async (role) => {
      const [cluster, server, other] = await startVirtualCluster(2, options)
      await (role === 'author' ? server : other).node.set(db, key, 'ann', { ttlMs })
      await other.stop()

      await cluster.pass(10 * hourMs)
      await restart(server)
      await cluster.pass(10 * hourMs)
      server.kill()
      await server.start()
      await cluster.pass(3.9 * hourMs)
      expect(server.node.get(db, key)).toBe('ann')

      await cluster.pass(1.2 * hourMs)
      expect(heldCountOf(server)).toBe(0)
      expect([...server.disk.keys()]).not.toContain(`deadline/${db}/${key}`)
    },
  )

  test('survives a restart with a clock that is a year ahead', async () => {
    const [cluster, server] = await startVirtualCluster(1, options)
    await server.node.set(db, key, 'ann', { ttlMs })
    server.clockOffsetMs = 365 * ttlMs
    await restart(server)
    await cluster.pass(2 * hourMs)

    server.clockOffsetMs = 0
    await restart(server)
    expect(server.node.get(db, key)).toBe('ann')
  })
})
