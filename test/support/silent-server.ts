import type { VirtualCluster } from 'lampfield/testing'
import { expect } from 'vitest'
import { FaithfulCluster } from './virtual-cluster.ts'
import { waitUntilAllAlive, waitUntil } from './virtual-wait.ts'

/**
 * The bytes per second that an idle node received in release 0.2, by cluster size. 200 servers were
 * too slow to measure, so that entry repeats the value for 100.
 */
const baselineBytesPerSecond = { 10: 716, 32: 720, 100: 820, 200: 820 }

/**
 * Asserts that an idle cluster's traffic stays close to the baseline, and that a server which loses
 * power is dropped within 3 s. Returns the cluster, with its first server still off.
 */
export async function expectDropWithLittleTraffic(
  count: keyof typeof baselineBytesPerSecond,
): Promise<VirtualCluster> {
  const cluster = new FaithfulCluster({ seed: 1 })
  const [first, ...others] = await cluster.add(count)
  await waitUntilAllAlive(cluster, 60_000)
  void first.node.set('device_state', 'PJSIP/alice', 'INUSE')
  await cluster.pass(20_000)
  const meanBytesIn = (): number =>
    others.reduce((sum, { node }) => sum + node.stats()['bytes_in']! / others.length, 0)
  const startBytes = meanBytesIn()
  await cluster.pass(20_000)
  expect((meanBytesIn() - startBytes) / 20).toBeLessThan(1.3 * baselineBytesPerSecond[count])
  const allShow = (state: string | undefined): boolean =>
    others.every(({ node }) => node.get('device_state', 'PJSIP/alice') === state)
  expect(allShow('INUSE')).toBe(true)
  first.kill({ power: true })
  await waitUntil(cluster, () => allShow(undefined), 3000, 10)
  return cluster
}
