/** Tests connections that only partly work or that deliver their messages late. */
import type { Topology } from '@libp2p/interface'
import { VirtualCluster } from 'lampfield/testing'
import { describe, expect, test, vi } from 'vitest'
import { silentLog, systemClock } from '../../../../src/cluster/environment.ts'
import { GossipStreams } from '../../../../src/cluster/network/workarounds/gossip-streams.ts'
import { Telemetry } from '../../../../src/cluster/telemetry.ts'
import { addServers } from '../../../support/virtual-cluster.ts'

describe('a connection on which gossip stops while syncs work', () => {
  test.for([2, 6] as const)('is replaced in a cluster of %i', async (size) => {
    const cluster = new VirtualCluster({ seed: 1 })
    const [deaf, ...others] = await addServers(cluster, size)
    await cluster.pass(3000)

    const handlers = deaf.network.handlers!
    const brokenPeers = new Set(others.map(({ node }) => node.peer))
    deaf.network.handlers = {
      ...handlers,
      onMessage: (data, from) => !brokenPeers.has(from) && handlers.onMessage(data, from),
      onDisconnect(peer, host) {
        brokenPeers.delete(peer)
        handlers.onDisconnect(peer, host)
      },
    }
    for (let second = 0; second < 10; second += 1) {
      void deaf.node.check()
      await cluster.pass(1000)
    }
    expect([...brokenPeers]).toEqual([])
  })
})

describe('a connection that has closed while gossipsub opened its stream', () => {
  test('does not hold up the next one', async () => {
    const remotePeer = { equals: () => true }
    const silentConnection = () => ({
      remotePeer,
      status: 'open',
      newStream: vi.fn(() => new Promise(() => {})),
    })
    const gossipsub: Topology = {
      onConnect: (_, connection) => void Promise.allSettled([connection.newStream('/meshsub')]),
    }
    const register = vi.fn()
    const streams = new GossipStreams(new Telemetry(silentLog, systemClock))
    await streams.registrar({ register } as never).register('/meshsub', gossipsub)
    const connect = (connection: object) =>
      register.mock.lastCall![1].onConnect(remotePeer, connection)

    const first = silentConnection()
    connect(first)
    first.status = 'aborted'
    const second = silentConnection()
    connect(second)
    expect(second.newStream).toHaveBeenCalledOnce()
  })
})

describe("a delayed message from a server's previous incarnation", () => {
  test('raises no alarm for a duplicate entity ID', async () => {
    const cluster = new VirtualCluster({ seed: 1 })
    const [a, b] = await addServers(cluster, 2)
    await cluster.pass(3000)
    const alarms: string[] = []
    a.node.addEventListener('alarm', ({ detail }) => alarms.push(detail.kind))

    const previousPeerId = b.node.peer
    const buffered: Uint8Array[] = []
    b.network.publish = (data) => void buffered.push(data)
    cluster.hub.pause(a.name)
    await cluster.pass(7000)
    b.kill({ power: true })
    await b.start()
    cluster.hub.resume(a.name)

    await cluster.pass(2500)
    for (const data of buffered) a.network.handlers!.onMessage(data, previousPeerId)
    await cluster.pass(5000)
    expect(alarms).toEqual([])
  })

  test('does not keep the cluster syncing if it is a goodbye', async () => {
    const cluster = new VirtualCluster({ seed: 1 })
    const [a, b] = await addServers(cluster, 5)
    await cluster.pass(3000)

    const previousPeerId = b.node.peer
    const publish = vi.spyOn(b.network, 'publish')
    await b.stop({ returnMs: 60_000 })
    await b.start()
    await cluster.pass(3000)
    a.network.handlers!.onMessage(publish.mock.lastCall![0], previousPeerId)

    await cluster.pass(3000)
    const request = vi.spyOn(a.network, 'request')
    await cluster.pass(20_000)
    expect(request).toHaveBeenCalledTimes(4)
  })
})
