/**
 * Checks a node's overhead by counting messages, timers and dials. Timing is left to the benchmark.
 */
import { afterEach, describe, expect, test, vi } from 'vitest'
import { VirtualNetwork } from '../../../src/testing/virtual-network.ts'
import { FaithfulCluster } from '../../support/virtual-cluster.ts'
import { waitUntilAllAlive } from '../../support/virtual-wait.ts'

afterEach(() => void vi.restoreAllMocks())

async function startIdlePair() {
  const cluster = new FaithfulCluster({ seed: 1 })
  const [a, b] = await cluster.add(2)
  await waitUntilAllAlive(cluster)
  await cluster.pass(5300)
  return { cluster, writer: a.node, reader: b.node, published: vi.spyOn(a.network, 'publish') }
}

describe('publishing', () => {
  test('sends each of the three changes of a call at once, 2 ms apart', async () => {
    const { cluster, writer, published } = await startIdlePair()
    for (const [index, device] of ['PJSIP/caller', 'PJSIP/callee', 'Queue:support'].entries()) {
      void writer.set('device_state', device, 'INUSE')
      await cluster.pass(0)
      expect(published).toHaveBeenCalledTimes(index + 1)
      await cluster.pass(2)
    }
  })

  test('batches 1,000 changes a second into few messages, within 35 ms', async () => {
    const { cluster, writer, reader, published } = await startIdlePair()
    for (let ms = 0; ms < 1000; ms += 1) {
      void writer.set('device_state', `PJSIP/${ms}`, 'INUSE')
      await cluster.pass(1)
      if (ms >= 35) expect(reader.get('device_state', `PJSIP/${ms - 35}`)).toBe('INUSE')
    }
    expect(published.mock.calls.length).toBeLessThan(50)
  })

  test('sends a burst that spans several event-loop turns in full messages', async () => {
    const { cluster, writer, reader, published } = await startIdlePair()
    const write = (first: number): void => {
      if (first < 2800) cluster.clock.after(0, () => write(first + 200))
      for (let key = first; key < first + 200; key += 1) {
        void writer.set('device_state', `PJSIP/${key}`, 'INUSE')
      }
    }
    write(0)
    await cluster.pass(3)
    expect(reader.list('device_state')).toHaveLength(3000)
    expect(published).toHaveBeenCalledTimes(2)
  })
})

describe('an idle node', () => {
  test('sleeps between heartbeats after its last peer has stopped', async () => {
    const { cluster } = await startIdlePair()
    await cluster.servers[1]!.stop()
    await cluster.pass(120_000)
    const timers = vi.spyOn(cluster.clock, 'after')
    await cluster.pass(60_000)
    // Expect two timers per second: one for the heartbeat and one for maintenance.
    expect(timers.mock.calls.length / 60).toBeLessThan(2.5)
  })
})

describe('the dialler', () => {
  test('skips a host only while a connection from that host is opening', async ({
    onTestFinished,
  }) => {
    let isArriving = true
    const spy = vi
      .spyOn(VirtualNetwork.prototype, 'isArriving')
      .mockImplementation(() => isArriving)
    onTestFinished(() => spy.mockRestore())
    const cluster = new FaithfulCluster({ seed: 1 })
    await cluster.add(2)
    expect(await cluster.settle(5000)).toBeUndefined()
    isArriving = false
    await waitUntilAllAlive(cluster, 1000)
  })
})
