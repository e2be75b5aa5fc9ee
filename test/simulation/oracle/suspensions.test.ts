/** Checks that the oracle excuses the manual's limit after a suspension, and nothing beside it. */
import { entityIdOf } from 'lampfield/testing'
import { describe, expect, test } from 'vitest'
import { FaithfulCluster } from '../../support/virtual-cluster.ts'
import { Oracle } from './oracle.ts'
import { TrackedServer } from './tracked-server.ts'
import { World } from './world.ts'

const oldId = 'device_state Custom:old'
const newId = 'device_state Custom:new'

/**
 * Plays the history in the header of `suspensions.ts`, with the oracle checking every event. Each
 * option leaves out one of its conditions. Resolves a second after the suspended machine resumed.
 */
async function playHistory({ restarts = true, isStandby = true, seed = 1 } = {}) {
  const cluster = new FaithfulCluster({ seed })
  const owner = new TrackedServer(cluster, 'server1', entityIdOf(1))
  const machine = new TrackedServer(cluster, 'server2', entityIdOf(2))
  const bystander = new TrackedServer(cluster, 'server3', entityIdOf(3))
  const world = new World(cluster, [owner, machine, bystander])
  const oracle = new Oracle(world, () => {})
  const pass = async (ms: number): Promise<void> => {
    await cluster.clock.advance(ms, () => oracle.check())
    oracle.check()
  }
  const set = async (key: string): Promise<void> => {
    void owner.node.set('device_state', key, 'INUSE')
    oracle.recordPublication(owner, `device_state ${key}`)
    await pass(1000)
  }

  for (const server of world.servers) await oracle.start(server)
  await pass(15_000)
  await set('Custom:old')

  // A slow machine reads the queued goodbye so late after resuming that it takes it for a new one.
  machine.virtual.workMs = 10
  cluster.hub.pause(machine.name)
  oracle.recordSuspension(machine)
  // The goodbye must reach the machine's socket before the others close their connections to it.
  await pass(1500)
  if (restarts) {
    oracle.recordStop(owner, 'stop', 4000)
    await owner.virtual.stop({ returnMs: 4000 })
    await oracle.start(owner)
  }
  await pass(15_000)
  await set('Custom:new')
  oracle.recordStop(owner, 'silence')
  owner.virtual.kill({ power: true })
  await pass(5000)

  await oracle.start(owner, { isStandby })
  oracle.recordResume(machine)
  cluster.hub.resume(machine.name)
  await pass(1000)
  // The old states have spread. At its slow pace, the machine would need most of the oracle's deadline
  // to read the rest of its backlog.
  machine.virtual.workMs = 0

  const withdrawal = { owner, id: newId, at: world.now }
  return { limit: world.suspensionLimit, withdrawal, owner, bystander, pass }
}

describe('the oracle, after a server has restarted and stopped during a suspension', () => {
  test.for([1, 2, 3])('accepts that a standby shows its old states (seed %i)', async (seed) => {
    const { owner, pass } = await playHistory({ seed })
    expect(owner.get(newId)).toBeUndefined()

    await pass(15_000)
    expect(owner.get(newId)).toBe('INUSE')
  })

  test('does not excuse the loss of a key that the old states have', async () => {
    const { limit, withdrawal } = await playHistory()
    expect(limit.excuses({ ...withdrawal, id: oldId })).toBe(false)
  })

  test('does not excuse the loss of the key of another server', async () => {
    const { limit, withdrawal, bystander } = await playHistory()
    bystander.standsByUntil = Infinity
    expect(limit.excuses({ ...withdrawal, owner: bystander })).toBe(false)
  })

  test('excuses nothing later than 5 seconds after the machine has resumed', async () => {
    const { limit, withdrawal } = await playHistory()
    expect(limit.excuses({ ...withdrawal, at: withdrawal.at + 3900 })).toBe(true)
    expect(limit.excuses({ ...withdrawal, at: withdrawal.at + 4100 })).toBe(false)
  })

  test('excuses nothing if the server is not a standby', async () => {
    const { limit, withdrawal } = await playHistory({ isStandby: false })
    expect(limit.excuses(withdrawal)).toBe(false)
  })
})

describe('the oracle, after a server has stopped only once during a suspension', () => {
  test('excuses nothing', async () => {
    const { limit, withdrawal } = await playHistory({ restarts: false })
    expect(limit.excuses(withdrawal)).toBe(false)
  })
})
