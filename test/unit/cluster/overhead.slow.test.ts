/**
 * What a node spends, counted in messages, timers and dials. How long these take is a matter of the
 * bench.
 */
import { VirtualCluster } from 'lampfield/testing'
import { afterEach, expect, test, vi } from 'vitest'
import { VirtualNetwork } from '../../../src/testing/virtual-network.ts'
import { allAlive } from '../../support/virtual-wait.ts'

afterEach(() => void vi.restoreAllMocks())

async function restingPair() {
  const cluster = new VirtualCluster({ seed: 1 })
  const [a, b] = await cluster.add(2)
  await cluster.settle()
  await cluster.pass(5300)
  return { cluster, writer: a!.node, reader: b!.node, published: vi.spyOn(a!.network, 'publish') }
}

test('the three lamps of a call, 2 ms apart, are each published at once', async () => {
  const { cluster, writer, published } = await restingPair()
  for (const [index, device] of ['PJSIP/caller', 'PJSIP/callee', 'Queue:support'].entries()) {
    void writer.set('device_state', device, 'INUSE')
    await cluster.pass(0)
    expect(published).toHaveBeenCalledTimes(index + 1)
    await cluster.pass(2)
  }
})

test('1,000 changes a second share few messages, and none waits long', async () => {
  const { cluster, writer, reader, published } = await restingPair()
  for (let ms = 0; ms < 1000; ms += 1) {
    void writer.set('device_state', `PJSIP/${ms}`, 'INUSE')
    await cluster.pass(1)
    if (ms >= 35) expect(reader.get('device_state', `PJSIP/${ms - 35}`)).toBe('INUSE')
  }
  expect(published.mock.calls.length).toBeLessThan(50)
})

test('a burst that comes in several turns fills its messages, and its end does not wait', async () => {
  const { cluster, writer, reader, published } = await restingPair()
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

test('a node that is alone sleeps between its heartbeats, also after the others have ended', async () => {
  const { cluster } = await restingPair()
  await cluster.servers[1]!.stop()
  await cluster.pass(120_000)
  const timers = vi.spyOn(cluster.clock, 'after')
  await cluster.pass(60_000)
  // One for the heartbeat, and one for maintenance.
  expect(timers.mock.calls.length / 60).toBeLessThan(2.5)
})

test('a node does not dial a host that is just connecting with it, and does so if that comes to nothing', async ({
  onTestFinished,
}) => {
  let isArriving = true
  Object.assign(VirtualNetwork.prototype, { isArriving: () => isArriving })
  onTestFinished(() => void Reflect.deleteProperty(VirtualNetwork.prototype, 'isArriving'))
  const cluster = new VirtualCluster({ seed: 1 })
  await cluster.add(2)
  expect(await cluster.settle(5000)).toBeUndefined()
  isArriving = false
  await allAlive(cluster, 1000)
})
