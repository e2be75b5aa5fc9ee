/** Tests the extra heartbeats of a node that is not connected to every member of a large LAN. */
import type { VirtualServer } from 'lampfield/testing'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { GossipMessage } from '../../../src/engine/feed/messages.ts'
import { SyncClient } from '../../../src/engine/replication/sync/client.ts'
import { atFullLevel } from '../../support/level.ts'
import { addServers, FaithfulCluster } from '../../support/virtual-cluster.ts'
import { waitUntil, waitUntilAllAlive } from '../../support/virtual-wait.ts'

const showsLamp = ({ node }: VirtualServer): boolean =>
  node.get('device_state', 'PJSIP/101') === 'INUSE'

/**
 * Starts a LAN, and then a newcomer that has a lamp and one neighbour. The test decides when the
 * newcomer makes each further connection. Its regular heartbeats are too rare to occur in a test.
 */
async function startNewcomer(memberCount: number) {
  const cluster = new FaithfulCluster({ seed: 1 })
  const others = await cluster.add(memberCount - 1)
  await waitUntilAllAlive(cluster)
  await cluster.pass(5000)

  function reachOnly(count: number): void {
    cluster.hub.heal()
    for (const { name } of others.slice(count)) cluster.hub.cut(`server${memberCount}`, name)
  }

  const [newcomer] = await addServers(cluster, 1, { heartbeatMs: 30_000 })
  reachOnly(1)
  await newcomer.node.set('device_state', 'PJSIP/101', 'INUSE')
  await waitUntil(cluster, () => showsLamp(others[0]!), 5000, 10)
  await cluster.pass(100)

  const publish = vi.spyOn(newcomer.network, 'publish')
  let neighbourCount = 1
  return {
    cluster,
    others,
    newcomer,

    async connectUntil(count: number): Promise<void> {
      for (const { network, node } of others.slice(neighbourCount, count)) {
        neighbourCount += 1
        reachOnly(neighbourCount)
        void newcomer.network.dial(network.addresses(), node.peer)
        await cluster.pass(50)
      }
    },

    /**
     * Returns how many neighbours the newcomer had at each message since the previous call.
     * Accusations and refutations, which report none, are left out.
     */
    takeHeartbeats: (): number[] =>
      publish.mock.calls
        .splice(0)
        .map(([data]) => GossipMessage.decode(data).connections)
        .filter((connections) => connections > 0),
  }
}

describe('a newcomer in a cluster of more than 25 members', () => {
  test('shows its lamps on the servers to which it has not yet connected', async () => {
    const { others, connectUntil } = await startNewcomer(26)

    await connectUntil(8)

    expect(others.filter((server) => !showsLamp(server)).map(({ name }) => name)).toEqual([])
  })

  test('reaches all servers with one heartbeat, which costs each of them one sync', async () => {
    const { cluster, others, connectUntil } = await startNewcomer(26)
    const syncs = vi.spyOn(SyncClient.prototype, 'sync')
    onTestFinished(() => syncs.mockRestore())

    await connectUntil(2)
    await cluster.pass(200)

    expect(others.filter((server) => !showsLamp(server)).map(({ name }) => name)).toEqual([])
    expect(syncs.mock.calls.filter(([, trigger]) => trigger === 'gap').length).toBeLessThan(26)
  })

  test('sends a heartbeat whenever its neighbours have doubled, until it has all', async () => {
    const { connectUntil, takeHeartbeats } = await startNewcomer(33)

    await connectUntil(32)

    expect(takeHeartbeats()).toEqual([2, 4, 8, 16])
  })

  test.for([2, ...atFullLevel(1, 8)])(
    'sends none if one of %i connections keeps closing',
    async (count) => {
      const { cluster, others, newcomer, connectUntil, takeHeartbeats } = await startNewcomer(26)
      await connectUntil(count)
      takeHeartbeats()

      const onConnect = vi.spyOn(newcomer.network.handlers!, 'onConnect')
      for (let failures = 1; failures <= 3; failures += 1) {
        newcomer.network.disconnect(others[0]!.node.peer)
        await waitUntil(cluster, () => onConnect.mock.calls.length === failures, 30_000)
        await cluster.pass(500)
      }

      expect(takeHeartbeats()).toEqual([])
    },
  )
})

test('a node that returns from a freeze accuses nobody in its extra heartbeats', async () => {
  const cluster = new FaithfulCluster({ seed: 1 })
  const [frozen] = await addServers(cluster, 1)
  const others = await cluster.add(28)
  await waitUntilAllAlive(cluster)
  await cluster.pass(5000)

  cluster.hub.pause(frozen.name)
  cluster.hub.partition([frozen.name])
  await cluster.pass(7000)
  cluster.hub.resume(frozen.name)

  // A busy node notices so late that its connections have closed that it does not blame the freeze.
  await cluster.pass(150)
  for (const { node } of others) frozen.network.disconnect(node.peer)
  await cluster.pass(100)

  const publish = vi.spyOn(frozen.network, 'publish')
  cluster.hub.heal()
  const reached = others.slice(0, 16)
  for (const { name } of others.slice(reached.length)) cluster.hub.cut(frozen.name, name)
  for (const { network, node } of reached) void frozen.network.dial(network.addresses(), node.peer)
  await waitUntil(cluster, () => frozen.network.neighbours.size === reached.length, 1000)

  const messages = publish.mock.calls.map(([data]) => GossipMessage.decode(data))
  expect(messages.map(({ suspects }) => suspects.length)).toEqual([0, 0, 0, 0, 0])
})

test('a newcomer in a cluster of 25 members sends no extra heartbeat', async () => {
  const { connectUntil, takeHeartbeats } = await startNewcomer(25)

  await connectUntil(24)

  expect(takeHeartbeats()).toEqual([])
})
