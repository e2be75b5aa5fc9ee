import { VirtualCluster } from 'lampfield/testing'
import { expect } from 'vitest'
import { allAlive, within } from './virtual-wait.ts'

/**
 * What each idle node received in release 0.2, in bytes a second, measured as here. 200 servers
 * were too slow to measure: this is the value of 100.
 */
const bytesBefore = { 10: 716, 32: 720, 100: 820, 200: 820 }

/** Returns the cluster, whose first server is off. */
export async function expectDropWithLittleTraffic(
  count: keyof typeof bytesBefore,
): Promise<VirtualCluster> {
  const cluster = new VirtualCluster({ seed: 1 })
  const [first, ...others] = await cluster.add(count)
  await allAlive(cluster, 60_000)
  void first!.node.set('device_state', 'PJSIP/alice', 'INUSE')
  await cluster.pass(20_000)
  const bytes = (): number =>
    others.reduce((sum, { node }) => sum + node.stats()['bytes_in']! / others.length, 0)
  const startBytes = bytes()
  await cluster.pass(20_000)
  expect((bytes() - startBytes) / 20).toBeLessThan(1.3 * bytesBefore[count])
  const areAll = (state: string | undefined): boolean =>
    others.every(({ node }) => node.get('device_state', 'PJSIP/alice') === state)
  expect(areAll('INUSE')).toBe(true)
  first!.kill({ power: true })
  await within(cluster, () => areAll(undefined), 3000, 10)
  return cluster
}
