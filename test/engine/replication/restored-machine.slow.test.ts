/** Tests the writes of a virtual machine that was restored from a snapshot with its memory. */
import type { SetOptions } from 'lampfield'
import { describe, expect, test } from 'vitest'
import { takeMemorySnapshot } from '../../support/memory-snapshot.ts'
import { startVirtualCluster } from '../../support/virtual-cluster.ts'

const db = 'shared_db'

/** After the snapshot, the machine uses two dots. The first is superseded, and the second is not. */
async function writeAfterSnapshot() {
  const [cluster, machine, other] = await startVirtualCluster(2, { channels: [db] })
  const restore = await takeMemorySnapshot(machine)
  for (const desk of ['1', '2']) {
    await machine.node.set(db, 'desk/ann', desk)
    await cluster.pass(10_000)
  }
  const desks = (): unknown[] =>
    ['ann', 'bob', 'cleo'].map((name) => other.node.get(db, `desk/${name}`))
  return { cluster, machine, other, restore, desks }
}

describe('a machine that is restored with its memory', () => {
  test.for(['its clock is set', 'its connections end'])(
    'loses none of the writes that it makes once %s',
    async (sign) => {
      const { cluster, machine, other, restore, desks } = await writeAfterSnapshot()
      await restore()
      if (sign === 'its clock is set') machine.clockOffsetMs = 0
      // The replayed node lacks the dead connection that a real one would have in its memory.
      else machine.network.handlers!.onDisconnect(other.node.peer, other.name)
      await cluster.pass(100)

      await machine.node.set(db, 'desk/bob', '7')
      await machine.node.set(db, 'desk/cleo', '8')
      machine.clockOffsetMs = 0
      cluster.hub.heal()
      await cluster.pass(20_000)
      expect(desks()).toEqual(['2', '7', '8'])

      await other.node.set(db, 'desk/cleo', '9')
      await cluster.pass(20_000)
      expect(desks()).toEqual(['2', '7', '9'])
    },
  )

  test.for([
    ['belongs to another key', ['7']],
    ['has been overwritten', ['7', '6', '7']],
  ] as const)('keeps a value from before the restore, whose dot %s', async ([, values]) => {
    const { cluster, machine, other, restore, desks } = await writeAfterSnapshot()
    await restore()

    for (const value of values) await machine.node.set(db, 'desk/bob', value)
    await machine.node.set(db, 'desk/cleo', '8')
    machine.clockOffsetMs = 0
    cluster.hub.heal()
    await cluster.pass(20_000)
    expect(desks()).toEqual(['2', '7', '8'])

    await other.node.set(db, 'desk/cleo', '9')
    await machine.stop()
    await machine.start()
    await cluster.pass(20_000)
    expect(desks()).toEqual(['2', '7', '9'])
    expect(machine.node.list(db)).toEqual(other.node.list(db))
  })

  test('publishes a write again that came before any sign, with its lifetime', async () => {
    const { cluster, machine, restore, desks } = await writeAfterSnapshot()
    const binding = new AbortController()
    const options: SetOptions = { signal: binding.signal }
    await restore()

    await machine.node.set(db, 'desk/bob', '7', options)
    machine.clockOffsetMs = 0
    cluster.hub.heal()
    await cluster.pass(20_000)
    expect(desks()).toEqual(['2', '7', undefined])

    binding.abort()
    await cluster.pass(1000)
    expect(desks()).toEqual(['2', undefined, undefined])
  })
})
