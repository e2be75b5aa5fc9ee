/** Starts virtual servers for tests, and returns them as tuples. */
import type { NodeOptions } from 'lampfield'
import { VirtualCluster, type VirtualServer } from 'lampfield/testing'
import { toTuple, type Tuple } from './tuple.ts'
import { waitUntilAllAlive } from './virtual-wait.ts'

/** Adds `count` servers to a cluster, without waiting for them to connect. */
export async function addServers<Count extends number>(
  cluster: VirtualCluster,
  count: Count,
  options?: NodeOptions,
): Promise<Tuple<VirtualServer, Count>> {
  return toTuple(count, await cluster.add(count, options))
}

/** Starts a cluster of `count` servers, and waits until all of them see each other alive. */
export async function startVirtualCluster<Count extends number>(
  count: Count,
  options?: NodeOptions,
): Promise<[VirtualCluster, ...Tuple<VirtualServer, Count>]> {
  const cluster = new VirtualCluster({ seed: 1 })
  const servers = await addServers(cluster, count, options)
  await waitUntilAllAlive(cluster)
  return [cluster, ...servers]
}
