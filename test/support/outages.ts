/** Virtual clusters with two sides, between which the network fails and returns without notice. */
import type { NodeOptions } from 'lampfield'
import type { VirtualServer } from 'lampfield/testing'
import { firstSeed } from './seed.ts'
import { FaithfulCluster } from './virtual-cluster.ts'
import { waitUntil, waitUntilAllAlive } from './virtual-wait.ts'

/** How the two sides are connected. Without multicast, each server names the first as its peer. */
export const networks = {
  'a LAN with multicast': { hasMulticast: true },
  'a LAN without multicast': { hasMulticast: false },
  'a WAN link': { hasMulticast: true, line: { roundTripMs: 40 } },
  'a WAN link with NAT': { hasMulticast: true, line: { roundTripMs: 40, nat: true } },
}
export type NetworkName = keyof typeof networks

export class TwoSides {
  readonly cluster = new FaithfulCluster({ seed: firstSeed })
  left: VirtualServer[] = []
  right: VirtualServer[] = []
  #round = 0

  private constructor() {}

  static async start(
    network: NetworkName,
    { perSide = 1, options = {} }: { perSide?: number; options?: NodeOptions } = {},
  ): Promise<TwoSides> {
    const sides = new TwoSides()
    const { cluster } = sides
    const layout = networks[network]
    const rightNames = Array.from({ length: perSide }, (_, index) => `server${perSide + index + 1}`)
    cluster.hub.hasMulticast = layout.hasMulticast
    if ('line' in layout) cluster.hub.line(rightNames, layout.line)

    const needsPeer = 'line' in layout || !layout.hasMulticast
    const peers = needsPeer ? ['server1'] : []
    sides.left = [
      ...(await cluster.add(1, options)),
      ...(await cluster.add(perSide - 1, { ...options, peers: layout.hasMulticast ? [] : peers })),
    ]
    sides.right = await cluster.add(perSide, { ...options, peers })
    await waitUntilAllAlive(cluster, 60_000)
    await cluster.pass(10_000)
    return sides
  }

  /** Adds servers on the left side, which join the cluster and then lose power. */
  async addDeadServers(count: number): Promise<void> {
    const servers = await this.cluster.add(count, { peers: ['server1'] })
    await waitUntilAllAlive(this.cluster, 120_000)
    await this.cluster.pass(10_000)
    for (const server of servers) server.kill({ power: true })
    await this.cluster.pass(60_000)
  }

  partition(): void {
    this.cluster.hub.partition(this.right.map(({ name }) => name))
  }

  /**
   * Lets every server change a state, and ends the partition `afterMs` later, plus up to two seconds
   * so that the end is not in step with a timer. Resolves with the time until all show all changes.
   */
  async heal(afterMs: number): Promise<number> {
    const { cluster } = this
    const servers = [...this.left, ...this.right]
    const key = (server: VirtualServer): string => `PJSIP/${server.name}-${this.#round}`
    this.#round += 1
    for (const server of servers) await server.node.set('device_state', key(server), 'INUSE')
    await cluster.pass(afterMs + 2000 * cluster.random())

    const healedAt = cluster.clock.now()
    cluster.hub.heal()
    const hasConverged = (): boolean =>
      servers.every(({ node }) => servers.every((other) => node.get('device_state', key(other))))
    await waitUntil(cluster, hasConverged, 120_000, 10)
    return cluster.clock.now() - healedAt
  }

  /** Measures the time to heal after a partition of each of these lengths, and sorts the results. */
  async measure(lengthsMs: readonly number[]): Promise<number[]> {
    const results: number[] = []
    for (const lengthMs of lengthsMs) {
      this.partition()
      results.push(await this.heal(lengthMs))
      await this.cluster.pass(10_000 + 1000 * this.cluster.random())
    }
    return results.sort((a, b) => a - b)
  }
}
