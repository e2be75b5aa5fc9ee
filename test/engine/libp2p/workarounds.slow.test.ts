/**
 * Regression tests for the libp2p workarounds listed in `src/engine/libp2p/README.md`. Each test
 * fails if its workaround is removed.
 */
import { once } from 'node:events'
import net, { type AddressInfo } from 'node:net'
import { pipeline } from 'node:stream'
import { gossipsub } from '@chainsafe/libp2p-gossipsub'
import { identify } from '@libp2p/identify'
import type { Connection, ConnectionGater, MultiaddrConnection, Stream } from '@libp2p/interface'
import { noise } from '@libp2p/noise'
import { tcp } from '@libp2p/tcp'
import { yamux } from '@libp2p/yamux'
import { multiaddr } from '@multiformats/multiaddr'
import * as lp from 'it-length-prefixed'
import { createLibp2p } from 'libp2p'
import { afterEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import { systemClock } from '../../../src/engine/basics/clock.ts'
import { silentLog } from '../../../src/engine/basics/log.ts'
import { Connections } from '../../../src/engine/libp2p/connections.ts'
import { GossipTopic } from '../../../src/engine/libp2p/gossip-topic.ts'
import { createIdentity } from '../../../src/engine/network/identity.ts'
import { Libp2pNetwork } from '../../../src/engine/libp2p/libp2p-network.ts'
import { createLibp2pNode, type Libp2pNode } from '../../../src/engine/libp2p/libp2p-node.ts'
import { limits } from '../../../src/engine/network/limits.ts'
import { protocolsOf } from '../../../src/engine/libp2p/protocols.ts'
import { sendSyncRequest } from '../../../src/engine/libp2p/sync-streams.ts'
import { createPrivateNetwork } from '../../../src/engine/libp2p/private-network.ts'
import { Telemetry } from '../../../src/engine/basics/telemetry.ts'
import { idleHandlers } from '../../support/idle-handlers.ts'
import { sleep } from '../../support/wait.ts'

const telemetry = new Telemetry(silentLog, systemClock)
const listen = ['/ip4/127.0.0.1/tcp/0']

afterEach(() => {
  vi.useRealTimers()
  vi.restoreAllMocks()
})

const clusterKeys = [new Uint8Array(32)]
const privateNetwork = createPrivateNetwork(clusterKeys, silentLog, () => {})

async function createNode(
  pubsub = gossipsub(),
  addresses = listen,
  gater: ConnectionGater = {},
): Promise<Libp2pNode> {
  const node = await createLibp2pNode({
    identity: createIdentity(),
    listen: addresses,
    pubsub,
    mdns: undefined,
    gater,
    privateNetwork,
    telemetry,
  })
  onTestFinished(() => node.stop())
  return node
}

/**
 * The components of a `Libp2pNetwork`, assembled by hand because that class hides the connections
 * and streams that these tests inspect.
 */
interface Peer {
  readonly id: string
  readonly node: Libp2pNode
  readonly topic: GossipTopic
  readonly connections: Connections
  readonly received: Uint8Array[]
  /** The sockets of the peer's own dials, oldest first. */
  readonly sockets: MultiaddrConnection[]
}

async function startPeer(cluster = 'ours', pubsub?: ReturnType<typeof gossipsub>): Promise<Peer> {
  const topic = new GossipTopic(cluster, telemetry)
  const sockets: MultiaddrConnection[] = []
  const node = await createNode(pubsub ?? topic.createService(), listen, {
    denyOutboundUpgradedConnection(_, socket) {
      sockets.push(socket)
      return false
    },
  })
  const connections = new Connections(node, '/ping', telemetry, () => {})
  const received: Uint8Array[] = []
  topic.listen(node, connections, {
    onConnect() {},
    onDisconnect() {},
    onMessage(data) {
      received.push(data)
      return true
    },
  })

  await node.start()
  node.services.pubsub.subscribe(cluster)
  return { id: node.peerId.toString(), node, topic, connections, received, sockets }
}

/**
 * Opens a new connection, even if the peers are already connected, and waits until they are gossip
 * neighbours.
 */
async function connect(from: Peer, to: Peer): Promise<Connection> {
  const connection = await from.node.dial(to.node.getMultiaddrs(), { force: true })
  const areNeighbours = (): boolean =>
    from.topic.isNeighbour(to.id) && to.topic.isNeighbour(from.id)
  await expect.poll(areNeighbours, { interval: 5 }).toBe(true)
  return connection
}

async function startPair(): Promise<{ a: Peer; b: Peer; connection: Connection }> {
  const a = await startPeer()
  const b = await startPeer()
  return { a, b, connection: await connect(a, b) }
}

/** Starts a hub whose mesh has six peers, including `author`. The peer `late` is outside it. */
async function startFullMesh(): Promise<{ author: Peer; hub: Peer; late: Peer }> {
  const { a: author, b: hub } = await startPair()
  for (let count = 0; count < 5; count += 1) await connect(await startPeer(), hub)
  // Wait for the next gossipsub heartbeat, which fills the hub's mesh with these six peers.
  await sleep(400)
  const neverGrafts = gossipsub({ globalSignaturePolicy: 'StrictNoSign', D: 0, Dlo: 0, Dout: 0 })
  const late = await startPeer('ours', neverGrafts)
  await connect(late, hub)
  return { author, hub, late }
}

function publish({ topic, node }: Peer, bytes = 16): void {
  topic.publish(node, Buffer.alloc(bytes, crypto.randomUUID()))
}

async function expectGossip(a: Peer, b: Peer): Promise<void> {
  publish(a)
  publish(b)
  await expect.poll(() => [a.received.length, b.received.length]).toEqual([1, 1])
}

const isOutboundGossip = ({ protocol, direction }: Stream): boolean =>
  direction === 'outbound' && protocol.startsWith('/meshsub/')

const portOf = ({ node }: Peer): number => Number(String(node.getMultiaddrs()[0]).split('/')[4])

describe('gossip', () => {
  test('buffers at most 4 MB for a peer', async () => {
    const { a, connection } = await startPair()
    const stream = connection.streams.find(isOutboundGossip)!

    // Publish 6 MB in one turn of the event loop, so that the peer has no chance to read any of it.
    for (let count = 0; count < 6; count += 1) publish(a, 1_000_000)
    await new Promise((resolve) => process.nextTick(resolve))

    expect(stream.writeBufferLength).toBeLessThanOrEqual(4_000_000)
  })

  test('resumes in both directions after that buffer has overflowed', async () => {
    const { a, b, connection } = await startPair()
    const stream = connection.streams.find(isOutboundGossip)!
    for (let count = 0; count < 6; count += 1) publish(a, 1_000_000)
    await expect.poll(() => stream.status).toBe('aborted')

    // Messages are lost until the new streams are open.
    const exchangeMessages = (): boolean[] => {
      for (const peer of [a, b]) publish(peer)
      return [a, b].map(({ received }) => received.some(({ length }) => length === 16))
    }
    await expect.poll(exchangeMessages, { timeout: 10_000 }).toEqual([true, true])
    for (const { received } of [a, b]) received.length = 0
    await expect.poll(exchangeMessages, { timeout: 10_000 }).toEqual([true, true])
    expect(connection.status).toBe('open')
  })

  test('survives an oversized message', async () => {
    const { a, b } = await startPair()
    const publishOversized = async (): Promise<void> => publish(a, 2_100_000)
    const [oversized] = await Promise.allSettled([publishOversized()])
    publish(a)

    await expect.poll(() => b.received.length).toBe(1)
    expect(oversized).toMatchObject({ reason: expect.any(RangeError) })
  })

  test('reaches 14 peers on one address', async () => {
    const hub = await startPeer()
    const peers = await Promise.all(Array.from({ length: 14 }, () => startPeer()))
    for (const peer of peers) await connect(peer, hub)
    // Wait for gossipsub to recompute its peer scores, which it caches for one heartbeat.
    await sleep(300)

    publish(hub)

    await expect.poll(() => peers.filter(({ received }) => received.length > 0).length).toBe(14)
  })

  test('sends its own messages to a peer outside the mesh', async () => {
    const { hub, late } = await startFullMesh()

    publish(hub)

    await expect.poll(() => late.received.length, { timeout: 10_000 }).toBe(1)
  })

  test('forwards to a grafted peer although the mesh is full', async () => {
    const { author, hub, late } = await startFullMesh()

    hub.topic.graft(late.id)

    const isForwarded = (): boolean => {
      publish(author)
      return late.received.length > 0
    }
    await expect.poll(isForwarded, { timeout: 10_000 }).toBe(true)
  })

  test('ignores a peer of another cluster', async () => {
    const ours = await startPeer()
    const theirs = await startPeer('theirs')
    const subscribed = new Promise((resolve) => {
      ours.node.services.pubsub.addEventListener('subscription-change', resolve)
    })

    await theirs.node.dial(ours.node.getMultiaddrs())
    await subscribed

    expect(ours.topic.neighbourCount).toBe(0)
  })

  test('opens one stream when two dials cross', async () => {
    const a = await startPeer()
    const b = await startPeer()

    await Promise.all([connect(a, b), connect(b, a)])
    await sleep(100)

    for (const { node } of [a, b]) {
      const streams = node.getConnections().flatMap((connection) => connection.streams)
      expect(streams.filter(isOutboundGossip).length).toBe(1)
    }
  })

  test('sends a burst in one write, without a window update', async () => {
    const { a, b } = await startPair()
    const write = vi.spyOn(net.Socket.prototype, 'write')
    const belongsToPair = ({ localPort, remotePort }: net.Socket): boolean =>
      [localPort, remotePort].includes(portOf(b))

    const countBurstWrites = async (): Promise<number> => {
      write.mockClear()
      b.received.length = 0
      for (let count = 0; count < 20; count += 1) publish(a)
      await vi.waitUntil(() => b.received.length === 20, { timeout: 10_000 })
      return (write.mock.contexts as net.Socket[]).filter(belongsToPair).length
    }
    // Retry, because the first bursts can coincide with the control messages that build the
    // gossipsub mesh.
    await expect.poll(countBurstWrites).toBe(1)
  })
})

describe('a sync', () => {
  test('times out after a silence, but not while its parts keep arriving', async () => {
    const { b, connection } = await startPair()
    const opened = Promise.withResolvers<Stream>()
    await b.node.handle('/sync', opened.resolve)
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] })
    const response = sendSyncRequest(connection, '/sync', Buffer.from('all'))

    for (let count = 0; count < 3; count += 1) {
      const part = response.next().then(({ value }) => Buffer.from(value).toString(), String)
      const stream = await opened.promise
      stream.send(lp.encode.single(Buffer.from('part')))
      expect(await part).toBe('part')
      vi.advanceTimersByTime(0.6 * limits.stepTimeoutMs)
    }

    const missingPart = response.next()
    vi.advanceTimersByTime(0.6 * limits.stepTimeoutMs)
    await expect(missingPart).rejects.toThrow('no answer within')
  })
})

// Only Linux has more than one loopback address by default.
describe.runIf(process.platform === 'linux')('a host with many addresses', () => {
  const manyAddresses = Array.from(
    { length: 500 },
    (_, index) => `/ip4/127.1.${Math.floor(index / 250)}.${1 + (index % 250)}/tcp/0`,
  )

  /** Starts a node that has the default limits of identify. */
  async function startPlainNode(addresses: string[]) {
    const node = await createLibp2p({
      addresses: { listen: addresses },
      transports: [tcp()],
      connectionProtector: () => privateNetwork,
      connectionEncrypters: [noise()],
      streamMuxers: [yamux()],
      services: { identify: identify({ runOnConnectionOpen: false }) },
    })
    onTestFinished(() => node.stop())
    return node
  }

  test('is identified by a peer with default limits, and still knows all its addresses', async () => {
    const ours = await createNode(gossipsub(), manyAddresses)
    await ours.start()
    const theirs = await startPlainNode(listen)

    const connection = await theirs.dial(ours.getMultiaddrs()[0]!)
    const { peerId } = await theirs.services.identify.identify(connection)

    expect(peerId.toString()).toBe(ours.peerId.toString())
    expect(ours.services.addresses.list()).toHaveLength(500)
  })
})

describe('a libp2p node', () => {
  test('does not listen before its start', async () => {
    const node = await createNode()

    expect(node.getMultiaddrs()).toEqual([])
  })

  test('leaves no timer after its stop', async () => {
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] })
    const { node } = await startPeer()

    await node.stop()
    await vi.advanceTimersByTimeAsync(500)

    expect(vi.getTimerCount()).toBe(0)
  })

  test('keeps its connections after a stall', async () => {
    vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval'] })
    const { connection } = await startPair()

    // Simulate a stalled process: when it resumes, its timeouts expire before it has read its
    // sockets.
    const stall = new AbortController()
    vi.spyOn(AbortSignal, 'timeout').mockReturnValue(stall.signal)
    vi.advanceTimersByTime(60_000)
    stall.abort()
    await sleep(100)

    expect(connection.status).toBe('open')
  })

  test('keeps no connection without gossip', async () => {
    const { a, b, connection: first } = await startPair()
    const second = await connect(a, b)
    // Wait for the identify protocol to finish on the second connection.
    await sleep(200)

    first.abort(new Error('the link has failed'))

    const isUnusable = (): boolean =>
      second.status === 'open' && !second.streams.some(isOutboundGossip)
    await expect.poll(isUnusable).toBe(false)
  })

  test('closes a stalled connection only if a second one hides the stall', async () => {
    const { a, b, connection } = await startPair()
    a.connections.closeStalled(connection)
    expect(connection.status).toBe('open')

    await connect(a, b)
    a.connections.closeStalled(connection)

    await expect.poll(() => a.topic.isNeighbour(b.id), { timeout: 10_000 }).toBe(false)
  })

  test('keeps a connection on which bytes arrive, although a request has timed out', async () => {
    const { a, b, connection } = await startPair()
    await connect(a, b)
    const [ownSocket, otherSocket] = a.sockets

    a.connections.onData(ownSocket!)
    a.connections.closeStalled(connection)
    expect(connection.status).toBe('open')

    const later = performance.now() + limits.exchangeTimeoutMs
    const clock = vi.spyOn(performance, 'now').mockReturnValue(later)
    a.connections.onData(otherSocket!)
    a.connections.closeStalled(connection)
    clock.mockRestore()
    expect(connection.status).not.toBe('open')
  })

  test('gives up a connection that the peer has replaced', async () => {
    const a = await startPeer()
    const b = await startPeer()
    // This router never tells `b` that `a` has closed the connection.
    const router = net.createServer((inner) => {
      const outer = net.connect(portOf(b), '127.0.0.1')
      for (const socket of [inner, outer]) socket.on('error', () => {})
      inner.pipe(outer, { end: false }).pipe(inner)
    })
    onTestFinished(() => void router.close())
    await once(router.listen(0, '127.0.0.1'), 'listening')
    await a.node.dial(multiaddr(`/ip4/127.0.0.1/tcp/${(router.address() as AddressInfo).port}`))
    await expect.poll(() => a.topic.isNeighbour(b.id) && b.topic.isNeighbour(a.id)).toBe(true)

    a.connections.closeAll(b.id)
    await sleep(200)
    expect(b.topic.isNeighbour(a.id)).toBe(true)
    const replacement = await a.node.dial(b.node.getMultiaddrs())
    await expect.poll(() => a.topic.isNeighbour(b.id), { timeout: 10_000 }).toBe(true)
    await expect.poll(() => b.topic.isNeighbour(a.id)).toBe(true)
    await expectGossip(a, b)

    expect(replacement.status).toBe('open')
    expect(b.node.getConnections()).toHaveLength(1)
  })

  test.for([0, 2, 5, 10, 20, 40])('closes neither of two dials that cross by %i ms', async (ms) => {
    const a = await startPeer()
    const b = await startPeer()

    const dials = await Promise.all([connect(a, b), sleep(ms).then(() => connect(b, a))])
    // Wait for the identify protocol, after which gossipsub is offered the second connection.
    await sleep(200)
    await expectGossip(a, b)

    expect(dials.map(({ status }) => status)).toEqual(['open', 'open'])
    expect([a, b].map(({ node }) => node.getConnections().length)).toEqual([2, 2])
  })

  // If each side closed its own dial in favour of the other's, no connection would remain.
  test('keeps an outgoing connection beside an earlier incoming one', async () => {
    const { a, b } = await startPair()
    const outgoing = await connect(b, a)

    b.connections.closeIfRedundant(outgoing)

    expect(outgoing.status).toBe('open')
  })

  test('forgets a peer that has left', async () => {
    const { a, b } = await startPair()
    const isKnown = (): Promise<boolean> => a.node.peerStore.has(b.node.peerId)
    await expect.poll(isKnown).toBe(true)

    vi.useFakeTimers({ toFake: ['setTimeout'] })
    a.connections.closeAll(b.id)
    await vi.advanceTimersByTimeAsync(60_000)
    vi.useRealTimers()

    await expect.poll(isKnown).toBe(false)
  })
})

describe('a dial', () => {
  async function startNetwork(): Promise<Libp2pNetwork> {
    const options = { cluster: 'ours', listen, mdns: false, clusterKeys, log: silentLog }
    const network = new Libp2pNetwork(options)
    await network.start(createIdentity(), idleHandlers)
    onTestFinished(() => network.stop())
    return network
  }

  /**
   * Starts a proxy for the peer and returns its address. The proxy accepts connections at once, but
   * starts forwarding only after `delayMs`.
   */
  async function startProxy(peer: Peer, delayMs = 0): Promise<string> {
    const port = portOf(peer)
    const proxy = net.createServer((socket) => {
      setTimeout(() => pipeline(socket, net.connect(port, '127.0.0.1'), socket, () => {}), delayMs)
    })
    onTestFinished(() => void proxy.close())
    await once(proxy.listen(0, '127.0.0.1'), 'listening')
    return `/ip4/127.0.0.1/tcp/${(proxy.address() as AddressInfo).port}`
  }

  test('sets no timeout too short for the slowest link', async () => {
    const network = await startNetwork()
    const peer = await startPeer()
    const timeout = vi.spyOn(AbortSignal, 'timeout')

    await network.dial(peer.node.services.addresses.list())
    await expect.poll(() => peer.node.services.pubsub.getPeers().length).toBe(1)

    expect(timeout).toHaveBeenCalled()
    expect(timeout.mock.calls.flat().filter((ms) => ms < limits.exchangeTimeoutMs)).toEqual([])
  })

  test('waits for a slow handshake', async () => {
    const network = await startNetwork()
    const peer = await startPeer()

    expect(await network.dial([await startProxy(peer, 600)], peer.id, 300)).toBe(peer.id)
  })

  test('skips a silent address', async () => {
    const network = await startNetwork()
    const peer = await startPeer()
    const addresses = [await startProxy(peer), await startProxy(peer)]
    // Loopback never drops packets, so simulate a silent address by giving the first attempt a
    // socket that never connects.
    const connectSocket = vi.spyOn(net, 'connect').mockReturnValueOnce(new net.Socket())
    const startedAt = performance.now()

    expect(await network.dial(addresses, peer.id, 300)).toBe(peer.id)
    expect(performance.now() - startedAt).toBeLessThan(limits.stepTimeoutMs / 2)
    expect(connectSocket.mock.results[0]!.value).toMatchObject({ bytesWritten: 0 })
  })

  test('of two addresses at once keeps exactly one connection', async () => {
    const network = await startNetwork()
    const peer = await startPeer(protocolsOf('ours').topic)
    const addresses = [await startProxy(peer), await startProxy(peer)]
    // Both connections often begin in the same millisecond.
    vi.spyOn(Date, 'now').mockReturnValue(Date.now())

    await Promise.all(addresses.map((address) => network.dial([address])))

    await expect.poll(() => peer.topic.neighbourCount, { timeout: 10_000 }).toBe(1)
    await expect.poll(() => peer.node.getConnections().length, { timeout: 10_000 }).toBe(1)
  })

  test('reuses the connection to an address', async () => {
    const network = await startNetwork()
    const { node } = await startPeer()
    const connectSocket = vi.spyOn(net, 'connect')

    await network.dial(node.services.addresses.list())
    await network.dial(node.services.addresses.list())

    expect(connectSocket).toHaveBeenCalledOnce()
  })
})
