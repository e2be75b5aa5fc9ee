/** Tests when a new node becomes ready as a new cluster, although configured hosts are silent. */
import { defineChannel, isFiniteNumber, type NodeOptions } from 'lampfield'
import { describe, expect, test, vi } from 'vitest'
import { sleep } from '../../../../src/engine/basics/clock.ts'
import { VirtualNetwork } from '../../../../src/testing/virtual-network.ts'
import { addServers, FaithfulCluster } from '../../../support/virtual-cluster.ts'

const prices = defineChannel({ name: 'prices', value: isFiniteNumber, lasting: true })
const online = defineChannel({ name: 'online', value: isFiniteNumber })
const inMemory: NodeOptions = { channels: [prices], storage: undefined, mdns: false }

/** Starts the node of `server1`. The other hosts have no node, and those named `off…` no power. */
async function startFirstNode(peers: readonly string[], options: NodeOptions = {}) {
  const cluster = new FaithfulCluster({ seed: 1 })
  for (const name of peers.map((peer) => peer.split(':')[0]!)) {
    cluster.hub.host(name).isPoweredOff = name.startsWith('off')
  }
  const [{ node }] = await addServers(cluster, 1, { ...inMemory, peers, ...options })
  await cluster.pass(30_000)
  return { cluster, node }
}

describe('a new node without a data directory', () => {
  test.for<[string[], boolean]>([
    [['idle1'], true],
    [['server1', 'idle1', 'off1'], true],
    [['idle1', 'off1'], true],
    [['unpublished.invalid'], true],
    [['off1'], false],
    [['server1', 'off1'], false],
    // A closed port of its own host is no second answer.
    [['server1:4002', 'off1'], false],
    [['server1', 'idle1', 'off1', 'off2'], false],
  ])('has the peers %j, and is ready: %s', async ([peers, isReady]) => {
    const { node } = await startFirstNode(peers)
    expect(node.isReady()).toBe(isReady)
  })

  test.for<[string, NodeOptions]>([
    [
      'a store',
      {
        storage: async () => ({ read: async () => new Map(), async write() {}, async close() {} }),
      },
    ],
    ['no lasting channel', { channels: [online] }],
  ])('would be ready beside a silent host with %s', async ([, options]) => {
    const { node } = await startFirstNode(['off1'], options)
    expect(node.isReady()).toBe(true)
  })

  test('names the silent host, and is ready once that has a closed port', async () => {
    const { cluster, node } = await startFirstNode(['off1'])
    const { message } = node.conditions().find(({ kind }) => kind === 'values-missing')!
    expect(message).toContain(`${cluster.hub.host('off1').ip}:4001 does not answer`)

    cluster.hub.host('off1').isPoweredOff = false
    await cluster.waitFor(() => node.isReady())
    expect(node.conditions().map(({ kind }) => kind)).not.toContain('values-missing')
  })

  test('is not ready while its name server does not answer', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const lookUp = vi.spyOn(VirtualNetwork.prototype, 'lookUp').mockImplementation(async () => {
      await sleep(cluster.clock, 10_000)
      throw new Error('timed out')
    })
    using _ = lookUp
    const [{ node }] = await addServers(cluster, 1, { ...inMemory, peers: ['idle1'] })
    expect(await cluster.until(() => node.isReady(), 60_000, 100)).toBeUndefined()

    lookUp.mockRestore()
    await cluster.waitFor(() => node.isReady(), 60_000)
  })

  test('is never ready without the values of old processes that it reaches late', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const options = { ...inMemory, peers: ['server1', 'server2', 'server3', 'server4'] }
    const [old] = await addServers(cluster, 2, options)
    await cluster.waitFor(() => old.node.isReady(), 20_000)
    await old.node.set(prices, 'tea', 3)

    cluster.hub.partition(['server1', 'server2'])
    const added = await addServers(cluster, 2, options)
    const isAnyReady = (): boolean => added.some(({ node }) => node.isReady())
    expect(await cluster.until(isAnyReady, 60_000, 25)).toBeUndefined()

    cluster.hub.heal()
    for (const { node } of added) {
      await cluster.waitFor(() => node.isReady())
      expect(node.get(prices, 'tea')).toBe(3)
    }
  })
})
