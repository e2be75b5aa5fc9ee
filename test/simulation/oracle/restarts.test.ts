/** Checks for how long the oracle expects the states of a restarting server to stay. */
import { entityIdOf } from 'lampfield/testing'
import { describe, expect, test } from 'vitest'
import { FaithfulCluster } from '../../support/virtual-cluster.ts'
import { Oracle } from './oracle.ts'
import { TrackedServer } from './tracked-server.ts'
import { World } from './world.ts'

const returnMs = 4000
const id = 'device_state PJSIP/0'

/**
 * Restarts a server, and stops it for a second restart before the time of the first has run out.
 * Resolves with what its neighbour shows after that time, or rejects if the oracle objects.
 * The oracle always expects `returnMs`, so a shorter `firstMs` or `secondMs` plants a fault.
 */
async function restartTwice({
  isStandby = false,
  firstMs = returnMs,
  secondMs = returnMs,
}): Promise<unknown> {
  const cluster = new FaithfulCluster({ seed: 1 })
  const server = new TrackedServer(cluster, 'server1', entityIdOf(1))
  const viewer = new TrackedServer(cluster, 'server2', entityIdOf(2))
  const oracle = new Oracle(new World(cluster, [server, viewer]), () => {})
  const pass = async (ms: number): Promise<void> => {
    await cluster.clock.advance(ms, () => oracle.check())
    oracle.check()
  }
  const prepare = (): void => {
    void server.node.set('device_state', 'PJSIP/0', 'INUSE')
    oracle.recordPublication(server, id)
  }

  await oracle.start(server, { prepare })
  await oracle.start(viewer)
  await pass(15_000)

  oracle.recordStop(server, 'stop', returnMs)
  await server.virtual.stop({ returnMs: firstMs })
  await oracle.start(server, { prepare, isStandby })
  await pass(3000)

  oracle.recordStop(server, 'stop', returnMs)
  expect(server.heldFor).toEqual([viewer])
  await server.virtual.stop({ returnMs: secondMs })
  await pass(2500)
  return viewer.get(id)
}

describe('the oracle, after a second planned restart', () => {
  test('lets the states go at the time of the first, if the server was still a standby', async () => {
    expect(await restartTwice({ isStandby: true })).toBeUndefined()
  })

  test('objects if the states go while a standby is within the time of the first', async () => {
    await expect(restartTwice({ isStandby: true, firstMs: 3500 })).rejects.toThrow('invariant 10')
  })

  test('accepts that the states stay, if the server was active', async () => {
    expect(await restartTwice({})).toBe('INUSE')
  })

  test('objects if the states go at the time of the first, although the server was active', async () => {
    await expect(restartTwice({ secondMs: 1000 })).rejects.toThrow('invariant 10')
  })
})
