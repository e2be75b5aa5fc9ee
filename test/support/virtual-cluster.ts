/** Starts virtual servers for tests, and returns them as tuples. */
import type { NodeOptions } from 'lampfield'
import { VirtualCluster, type VirtualServer } from 'lampfield/testing'
import { toTuple, type Tuple } from './tuple.ts'
import { waitUntilAllAlive } from './virtual-wait.ts'

/**
 * The virtual cluster of our own tests. Its network behaves as libp2p does, without the shortcuts
 * that `VirtualLan.isFaithful` lists.
 */
export class FaithfulCluster extends VirtualCluster {
  constructor(options: { readonly seed: number }) {
    super(options)
    this.hub.isFaithful = true
  }
}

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
  cluster: VirtualCluster = new FaithfulCluster({ seed: 1 }),
): Promise<[VirtualCluster, ...Tuple<VirtualServer, Count>]> {
  const servers = await addServers(cluster, count, options)
  await waitUntilAllAlive(cluster)
  return [cluster, ...servers]
}

/**
 * Like `startVirtualCluster`, but on the network with shortcuts, which users get from
 * `lampfield/testing`. Only for tests of that package and of the examples.
 */
export function startClusterWithShortcuts<Count extends number>(
  count: Count,
  options?: NodeOptions,
): Promise<[VirtualCluster, ...Tuple<VirtualServer, Count>]> {
  return startVirtualCluster(count, options, new VirtualCluster({ seed: 1 }))
}
