import { describe, expect, test } from 'vitest'
import type { Clock } from '../../../src/engine/basics/clock.ts'
import { addServers, FaithfulCluster } from '../../support/virtual-cluster.ts'

const minuteMs = 60_000

/** Starts a node whose monotonic clock and timers do not count the time of a suspension. */
async function startMachine({ hasUptime = true } = {}) {
  const cluster = new FaithfulCluster({ seed: 1 })
  const machine = { suspendedMs: 0, clockStepMs: 0 }
  const clock: Clock = {
    now: () => cluster.clock.now(),
    wallMs: () => cluster.clock.wallMs() + machine.suspendedMs + machine.clockStepMs,
    after: (delayMs, task) => cluster.clock.after(delayMs, task),
    ...(hasUptime && { uptimeMs: () => minuteMs + cluster.clock.now() + machine.suspendedMs }),
  }
  const [{ node }] = await addServers(cluster, 1, { clock })
  return {
    machine,
    set: (device: string, ttlMs: number) => node.set('device_state', device, 'INUSE', { ttlMs }),
    async devicesAfter(ms: number): Promise<string[]> {
      await cluster.pass(ms)
      return node.list('device_state').map(({ key }) => key)
    },
  }
}

describe('the time to live of a state', () => {
  test('keeps running while the machine is suspended', async () => {
    const { machine, set, devicesAfter } = await startMachine()
    await set('Custom:long', minuteMs + 10_000)
    await set('Custom:short', 30_000)

    machine.suspendedMs = minuteMs
    await set('Custom:new', 20_000)

    expect(await devicesAfter(1100)).toEqual(['Custom:long', 'Custom:new'])
    expect(await devicesAfter(8800)).toEqual(['Custom:long', 'Custom:new'])
    expect(await devicesAfter(200)).toEqual(['Custom:new'])
    expect(await devicesAfter(9800)).toEqual(['Custom:new'])
    expect(await devicesAfter(200)).toEqual([])
  })

  test.for([
    ['with', true],
    ['without', false],
  ] as const)('ignores a step of the wall clock, %s an uptime', async ([, hasUptime]) => {
    const { machine, set, devicesAfter } = await startMachine({ hasUptime })
    await set('Custom:job', 10_000)

    machine.clockStepMs = minuteMs

    expect(await devicesAfter(9900)).toEqual(['Custom:job'])
    expect(await devicesAfter(200)).toEqual([])
  })
})
