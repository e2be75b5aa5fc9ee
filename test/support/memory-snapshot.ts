/** Simulates a snapshot of a virtual machine that includes its memory. */
import type { VirtualServer } from 'lampfield/testing'

/**
 * Takes a snapshot, and returns a function that restores it. A running node cannot be copied, so the
 * server replays the same history both times: it starts with the same identity, disk and wall
 * clock, and writes one value to `shared_db`. The restored server is partitioned from the others,
 * and its clock is still that of the snapshot.
 */
export async function takeMemorySnapshot(server: VirtualServer): Promise<() => Promise<void>> {
  const { cluster } = server
  await server.stop()
  const disk = new Map(server.disk)
  const snapshotAt = cluster.clock.now()

  const replay = async (): Promise<void> => {
    server.disk.clear()
    for (const [name, record] of disk) server.disk.set(name, record)
    server.clockOffsetMs = snapshotAt - cluster.clock.now()
    await server.start({ prepare: () => server.node.set('shared_db', 'snapshot/taken', 'yes') })
  }
  await replay()

  return async () => {
    server.kill({ power: true })
    await cluster.pass(10_000)
    cluster.hub.partition([server.name])
    server.isSetBack = true
    await replay()
    server.isSetBack = false
  }
}
