import { VirtualCluster } from 'lampfield/testing'
import { describe, expect, test } from 'vitest'
import { startClusterWithShortcuts } from '../support/virtual-cluster.ts'

describe('settle', () => {
  test.for([
    ['a crash', false],
    ['a power failure', true],
  ] as const)('waits until the survivors of %s have dropped its entries', async ([, power]) => {
    const [cluster, victim, ...survivors] = await startClusterWithShortcuts(3)
    const states = () => survivors.map(({ node }) => node.get('device_state', 'PJSIP/alice'))
    await victim.node.set('device_state', 'PJSIP/alice', 'INUSE')
    await cluster.pass(5000)
    expect(states()).toEqual(['INUSE', 'INUSE'])

    victim.kill({ power })

    expect(await cluster.settle()).toBeDefined()
    expect(states()).toEqual([undefined, undefined])
  })

  test.for([1, 2, 3])('waits until %i new servers are ready, and name a leader', async (count) => {
    const cluster = new VirtualCluster({ seed: 1 })
    const servers = await cluster.add(count)
    await cluster.settle()

    for (const { node } of servers) {
      expect(node.isReady()).toBe(true)
      expect(node.leader('device_state', { servers: count })).toBeDefined()
    }
  })

  test('waits until a leader that was cut off leads again', async () => {
    const [cluster, first] = await startClusterWithShortcuts(3)
    await cluster.settle()
    cluster.hub.partition([first.node.leader('device_state')!.name])
    await cluster.pass(10_000)
    cluster.hub.heal()
    await cluster.settle()

    for (const { node } of cluster.servers) {
      expect(node.leader('device_state', { servers: 3 })).toBeDefined()
    }
  })

  test('leaves no node waiting for its first sync, if a partition follows at once', async () => {
    for (let seed = 1; seed <= 10; seed += 1) {
      const cluster = new VirtualCluster({ seed })
      const servers = await cluster.add(5)
      await cluster.settle()

      cluster.hub.partition(['server1', 'server2'])
      await cluster.waitFor(() => servers.every(({ node }) => node.hasJoined()), 5000)
    }
  })
})
