/** Tests connections that only partly work or that deliver their messages late. */
import type { Topology } from '@libp2p/interface'
import { describe, expect, test, vi } from 'vitest'
import { systemClock } from '../../../src/engine/basics/clock.ts'
import { silentLog } from '../../../src/engine/basics/log.ts'
import { GossipStreams } from '../../../src/engine/libp2p/workarounds/gossip-streams.ts'
import { Telemetry } from '../../../src/engine/basics/telemetry.ts'
import { addServers, FaithfulCluster } from '../../support/virtual-cluster.ts'

describe('a connection on which gossip stops while syncs work', () => {
  test.for([2, 6] as const)('is replaced in a cluster of %i', async (size) => {
    const cluster = new FaithfulCluster({ seed: 1 })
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

  test('is replaced after a failover to a slower line', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const link = cluster.hub.line(['server2'], { roundTripMs: 40 })
    const [, branch] = await cluster.add(2, { peers: ['server1'] })
    await cluster.pass(10_000)
    link.delayMs = 600
    link.forgotten = { at: cluster.clock.now(), resets: 'up' }
    await cluster.pass(30_000)
    expect(branch.node.members().map(({ status }) => status)).toContain('alive')

    const handlers = branch.network.handlers!
    const onDisconnect = vi.fn(handlers.onDisconnect)
    branch.network.handlers = { ...handlers, onDisconnect, onMessage: () => false }
    await cluster.pass(30_000)
    expect(onDisconnect).toHaveBeenCalled()
  })

  // Real sockets do this at 400 kbit/s: a long sync fills the link, and the acks arrive first.
  test('is kept while slow acks show that the link is full', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const [branch] = await addServers(cluster, 2)
    await cluster.pass(3000)

    const handlers = branch.network.handlers!
    const onDisconnect = vi.fn(handlers.onDisconnect)
    branch.network.handlers = {
      ...handlers,
      onDisconnect,
      onMessage: () => false,
      onGreeting: (peer, isAck) => handlers.onGreeting(peer, isAck, isAck ? 2000 : undefined),
    }
    await cluster.pass(30_000)
    expect(onDisconnect).not.toHaveBeenCalled()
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
    const streams = new GossipStreams(new Telemetry(silentLog, systemClock), () => false)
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
    const cluster = new FaithfulCluster({ seed: 1 })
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
    const cluster = new FaithfulCluster({ seed: 1 })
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

describe("a far server's previous incarnation that has yet to time out", () => {
  test('raises no alarm for a clock that the restart has corrected', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    cluster.hub.line(['server2'], { nat: true })
    const [office] = await addServers(cluster, 1)
    const [branch] = await addServers(cluster, 1, { peers: ['server1'] })
    const alarms = () => office.node.members().flatMap((member) => member.alarms)
    branch.clockOffsetMs = -60_000
    await cluster.pass(20_000)
    expect(alarms()).toEqual([expect.stringContaining('The clock of server2')])

    branch.kill({ power: true })
    branch.clockOffsetMs = 0
    await branch.start()
    await cluster.pass(10_000)
    expect(alarms()).toEqual([])
  })
})

describe('heartbeats that a far server relayed while this node was suspended', () => {
  /** Returns when the viewer has been suspended for so long that its near neighbours have hung up. */
  async function suspendViewer(siteSize: 2 | 3, suspendedMs: number, roundTripMs: number) {
    const cluster = new FaithfulCluster({ seed: 1 })
    const line = cluster.hub.line([`server${siteSize + 1}`], { roundTripMs })
    const [viewer, near] = await addServers(cluster, siteSize)
    await addServers(cluster, 1, { peers: ['server1', 'server2'] })
    await near.node.set('device_state', 'PJSIP/100', 'INUSE')
    await cluster.pass(30_000)

    cluster.hub.pause(viewer.name)
    await cluster.pass(suspendedMs)
    const shownState = () => viewer.node.get('device_state', 'PJSIP/100')
    return { cluster, line, viewer, near, shownState }
  }

  test('do not keep a server alive that its site has lost', async () => {
    const { cluster, line, viewer, near, shownState } = await suspendViewer(3, 8000, 60)
    near.kill({ power: true })
    await cluster.pass(2000)
    line.isOut = true
    await cluster.pass(4000)
    cluster.hub.resume(viewer.name)
    expect(shownState()).toBe('INUSE')

    await cluster.pass(5500)
    expect(shownState()).toBeUndefined()
  })

  test('do not discredit the relay once it has delivered a fresh heartbeat', async () => {
    const { cluster, line, viewer, near } = await suspendViewer(3, 4000, 60)
    // Two virtual machines resume on a host from which only the far server is reachable.
    cluster.hub.pause('server3')
    await cluster.pass(4000)
    for (const name of [viewer.name, 'server3']) {
      cluster.hub.cut(near.name, name)
      cluster.hub.resume(name)
    }
    await cluster.pass(1700)

    line.isOut = true
    await cluster.pass(5000)
    expect(viewer.node.get('device_state', 'PJSIP/100')).toBe('INUSE')
  })

  test.for([
    { siteSize: 2, roundTripMs: 60, outageMs: 6000 },
    { siteSize: 3, roundTripMs: 60, outageMs: 6000 },
    { siteSize: 2, roundTripMs: 1000, outageMs: 0 },
    { siteSize: 3, roundTripMs: 1000, outageMs: 0 },
  ] as const)('keep a live server that now needs a relay: %o', async (conditions) => {
    const { siteSize, roundTripMs, outageMs } = conditions
    const suspension = await suspendViewer(siteSize, 20_000, roundTripMs)
    const { cluster, line, viewer, near, shownState } = suspension
    const onChange = vi.fn()
    viewer.node.addEventListener('change', onChange)

    cluster.hub.cut(viewer.name, near.name)
    cluster.hub.resume(viewer.name)
    line.isOut = outageMs > 0
    await cluster.pass(outageMs)
    line.isOut = false
    await cluster.pass(20_000)
    expect(shownState()).toBe('INUSE')
    expect(onChange).not.toHaveBeenCalled()
  })
})
