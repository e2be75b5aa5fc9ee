/**
 * Acceptance suite for the `Network` interface. The cluster's invariants are tested on the virtual
 * network, so the virtual network must behave like the real libp2p one.
 */
import { once } from 'node:events'
import {
  connect as connectTo,
  createServer,
  type AddressInfo,
  type Server,
  type Socket,
} from 'node:net'
import { pipeline } from 'node:stream'
import { noise } from '@libp2p/noise'
import { yamux } from '@libp2p/yamux'
import { identify } from '@libp2p/identify'
import type { MessageStream, StreamMuxerFactory } from '@libp2p/interface'
import { tcp } from '@libp2p/tcp'
import { multiaddr } from '@multiformats/multiaddr'
import * as lp from 'it-length-prefixed'
import { createLibp2p } from 'libp2p'
import { afterEach, beforeEach, describe, expect, it, vi, type TestContext } from 'vitest'
import { silentLog } from '../../../../src/cluster/environment.ts'
import { decorate } from '../../../../src/cluster/network/workarounds/decorate.ts'
import { createIdentity } from '../../../../src/cluster/network/identity.ts'
import { Libp2pNetwork } from '../../../../src/cluster/network/libp2p-network.ts'
import type { Network, NetworkHandlers } from '../../../../src/cluster/network/network.ts'
import { protocolsOf } from '../../../../src/cluster/network/protocols.ts'
import { seededRandom, VirtualClock } from '../../../../src/testing/virtual-clock.ts'
import { VirtualLan } from '../../../../src/testing/virtual-lan.ts'
import { VirtualNetwork } from '../../../../src/testing/virtual-network.ts'
import { sleep } from '../../../support/wait.ts'

interface TestEnvironment {
  network(name: string): Network
  pass(ms: number): Promise<void>
  /**
   * Returns the address that the network named `far` must dial to reach `address` over the slow
   * link.
   */
  viaSlowLink(address: string): Promise<string>
}

const slowLink = { roundTripMs: 100, kbitPerSecond: 1000 }

function createVirtualEnvironment(): TestEnvironment {
  const clock = new VirtualClock()
  const lan = new VirtualLan(clock, seededRandom(1))
  lan.line(['far'], slowLink)
  return {
    network: (name) => new VirtualNetwork(lan, name),
    pass: (ms) => clock.advance(ms),
    viaSlowLink: async (address) => address,
  }
}

function createLoopbackEnvironment(): TestEnvironment {
  const options = {
    cluster: 'acceptance',
    listen: ['/ip4/127.0.0.1/tcp/0'],
    mdns: false,
    clusterKeys: [],
    log: silentLog,
  }
  return { network: () => new Libp2pNetwork(options), pass: sleep, viaSlowLink: startSlowLinkProxy }
}

/**
 * Starts a TCP proxy with the latency and bandwidth of `slowLink`, and returns its address. The
 * proxy accepts only one connection.
 */
async function startSlowLinkProxy(address: string): Promise<string> {
  const forward = async (from: Socket, to: Socket): Promise<void> => {
    let [busyUntil, written] = [0, Promise.resolve()]
    for await (const data of from as AsyncIterable<Buffer>) {
      for (let start = 0; start < data.length; start += 1400) {
        const packet = data.subarray(start, start + 1400)
        busyUntil =
          Math.max(busyUntil, performance.now()) + (8 * packet.length) / slowLink.kbitPerSecond
        const at = busyUntil + slowLink.roundTripMs / 2
        written = written
          .then(() => sleep(at - performance.now()))
          .then(() => void to.write(packet))
      }
    }
  }
  const proxy = createServer({ noDelay: true }, (from) => {
    proxy.close()
    const to = connectToAddress(address)
    const closeBoth = (): void => [from, to].forEach((socket) => socket.destroy())
    Promise.race([forward(from, to), forward(to, from)]).then(closeBoth, closeBoth)
  })
  await once(proxy.listen(0, '127.0.0.1'), 'listening')
  return addressOf(proxy)
}

const addressOf = (server: Server): string =>
  `/ip4/127.0.0.1/tcp/${(server.address() as AddressInfo).port}`

const connectToAddress = (address: string): Socket =>
  connectTo({ port: Number(address.split('/')[4]), host: '127.0.0.1', noDelay: true })

/** Wraps a network with handlers that record every call, for the tests to inspect. */
class TestPeer {
  readonly identity = createIdentity()
  readonly peer = this.identity.peerId
  readonly messages: { readonly text: string; readonly neighbour: string }[] = []
  readonly connects: string[] = []
  readonly disconnects: { readonly peer: string; readonly host: string }[] = []
  readonly pings: { readonly peer: string; readonly isAnswer: boolean }[] = []
  readonly handshakesMs: number[] = []
  readonly roundTripsMs: number[] = []
  dataCount = 0

  constructor(readonly network: Network) {}

  start(handlers: Partial<NetworkHandlers> = {}): Promise<void> {
    return this.network.start(this.identity, {
      onMessage: (data, neighbour) => {
        const text = Buffer.from(data).toString()
        this.messages.push({ text, neighbour })
        return !text.startsWith('keep')
      },
      *onRequest(peer, data) {
        yield Buffer.from(peer)
        yield data
        for (let part = 0; part < 50; part += 1) yield Buffer.from(String(part))
      },
      onConnect: (peer, handshakeMs) => {
        this.connects.push(peer)
        this.handshakesMs.push(handshakeMs!)
      },
      onData: () => (this.dataCount += 1),
      onDisconnect: (peer, host) => this.disconnects.push({ peer, host }),
      onDiscover: () => {},
      onGreeting: (peer, isAnswer, roundTripMs) => {
        this.pings.push({ peer, isAnswer })
        if (isAnswer) this.roundTripsMs.push(roundTripMs!)
      },
      ...handlers,
    })
  }

  publish(text: string): void {
    this.network.publish(Buffer.from(text))
  }

  async request(peer: string, payload: string): Promise<string[]> {
    const parts: string[] = []
    for await (const part of this.network.request(peer, Buffer.from(payload))) {
      parts.push(Buffer.from(part).toString())
    }
    return parts
  }

  hasReceived(prefix: string): boolean {
    return this.messages.some(({ text }) => text.startsWith(prefix))
  }
}

describe.each([
  { name: 'the virtual network', open: createVirtualEnvironment },
  { name: 'libp2p on loopback', open: createLoopbackEnvironment },
])('$name', ({ open }) => {
  let environment: TestEnvironment
  let testPeers: TestPeer[]
  let [a, b, c]: [TestPeer, TestPeer, TestPeer] = [undefined!, undefined!, undefined!]

  beforeEach(async () => {
    environment = open()
    testPeers = [a, b, c] = [
      new TestPeer(environment.network('a')),
      new TestPeer(environment.network('b')),
      new TestPeer(environment.network('c')),
    ]
    for (const testPeer of testPeers) await testPeer.start()
  })
  afterEach(async () => {
    for (const { network } of testPeers) await network.stop()
  })

  const waitUntil = async (condition: () => boolean): Promise<void> => {
    for (let step = 0; !condition(); step += 1) {
      if (step === 1000) throw new Error(`this did not come true: ${String(condition)}`)
      await environment.pass(20)
    }
  }
  /** Awaits a promise while advancing the environment's time, which may be virtual. */
  const advanceUntilSettled = async <T>(promise: Promise<T>): Promise<T> => {
    let isSettled = false
    const markSettled = (): void => void (isSettled = true)
    promise.then(markSettled, markSettled)
    await waitUntil(() => isSettled)
    return promise
  }
  const connect = async (from: TestPeer, to: TestPeer): Promise<void> => {
    expect(await advanceUntilSettled(from.network.dial(to.network.addresses(), to.peer))).toBe(
      to.peer,
    )
    await waitUntil(() => from.connects.includes(to.peer) && to.connects.includes(from.peer))
  }

  it('dials each address until it reaches the peer', async () => {
    const [deadAddress] = c.network.addresses()
    await c.network.stop()
    expect(await advanceUntilSettled(a.network.dial([deadAddress!]))).toBeUndefined()
    expect(await advanceUntilSettled(a.network.dial(b.network.addresses(), c.peer))).toBeUndefined()
    expect(
      await advanceUntilSettled(a.network.dial([deadAddress!, ...b.network.addresses()])),
    ).toBe(b.peer)
  })

  it('tells whether a node listens at an address, without connecting to it', async () => {
    const isListening = ([address]: string[]): Promise<boolean> =>
      advanceUntilSettled(a.network.isListening!(address!, 5000))
    const stoppedAddresses = c.network.addresses()
    await c.network.stop()

    expect(await isListening(b.network.addresses())).toBe(true)
    expect(await isListening(stoppedAddresses)).toBe(false)
    await environment.pass(300)
    expect([a.connects, b.connects]).toEqual([[], []])
  })

  it('reports each connect and disconnect once, on both sides', async () => {
    await connect(a, b)
    expect(await advanceUntilSettled(a.network.dial(b.network.addresses(), b.peer))).toBe(b.peer)
    expect(await advanceUntilSettled(b.network.dial(a.network.addresses()))).toBe(a.peer)
    await environment.pass(300)
    expect([a.connects, b.connects, a.disconnects, b.disconnects]).toEqual([
      [b.peer],
      [a.peer],
      [],
      [],
    ])

    a.network.disconnect(b.peer)
    a.network.disconnect(b.peer)
    await waitUntil(() => a.disconnects.length > 0 && b.disconnects.length > 0)
    await environment.pass(300)
    for (const [testPeer, other] of [
      [a, b],
      [b, a],
    ] as const) {
      expect(testPeer.disconnects).toEqual([{ peer: other.peer, host: expect.any(String) }])
      expect(other.network.addresses()[0]).toContain(`${testPeer.disconnects[0]!.host}/`)
    }

    a.connects.length = b.connects.length = 0
    await connect(b, a)
    expect([a.connects, b.connects]).toEqual([[b.peer], [a.peer]])
  })

  /**
   * Publishes `text` repeatedly until every peer in `to` has received it, because the first
   * messages on a new connection can be lost.
   */
  const deliver = async (from: TestPeer, text: string, to: readonly TestPeer[]): Promise<void> => {
    for (let count = 1; count <= 200; count += 1) {
      from.publish(`${text} ${count}`)
      await environment.pass(50)
      if (to.every((testPeer) => testPeer.hasReceived(text))) return
    }
    throw new Error(`"${text}" did not arrive`)
  }

  it('delivers a message to each connected peer, with the ID of the neighbour', async () => {
    await connect(a, b)
    await connect(c, b)
    await deliver(b, 'to all', [a, c])
    for (const { messages } of [a, c]) {
      expect(new Set(messages.map(({ neighbour }) => neighbour))).toEqual(new Set([b.peer]))
    }
    expect(b.messages).toEqual([])
  })

  it('forwards only the messages that the handler accepts', async () => {
    await connect(a, b)
    await connect(b, c)
    await deliver(a, 'forward', [c])
    a.publish('keep')
    await waitUntil(() => b.hasReceived('keep'))
    await deliver(a, 'forward more', [c])
    expect(c.hasReceived('keep')).toBe(false)
    for (const [testPeer, neighbour] of [
      [b, a],
      [c, b],
    ] as const) {
      expect(testPeer.messages.every((message) => message.neighbour === neighbour.peer)).toBe(true)
      expect(new Set(testPeer.messages.map(({ text }) => text)).size).toBe(testPeer.messages.length)
    }
    expect(a.messages).toEqual([])
  })

  it('returns the parts of a response in order, as long as the peer is connected', async () => {
    await expect(advanceUntilSettled(a.request(b.peer, 'too early'))).rejects.toThrow()
    await connect(a, b)
    const numbers = Array.from({ length: 50 }, (_, part) => String(part))
    expect(await advanceUntilSettled(a.request(b.peer, 'question'))).toEqual([
      a.peer,
      'question',
      ...numbers,
    ])
    expect(await advanceUntilSettled(b.request(a.peer, 'back'))).toEqual([
      b.peer,
      'back',
      ...numbers,
    ])
    await b.network.stop()
    await expect(advanceUntilSettled(a.request(b.peer, 'at once'))).rejects.toThrow()
    await waitUntil(() => a.disconnects.length > 0)
    await expect(advanceUntilSettled(a.request(b.peer, 'too late'))).rejects.toThrow()
  })

  it('answers a ping', async () => {
    await connect(a, b)
    a.network.greet!(b.peer)
    await waitUntil(() => a.pings.length > 0)
    expect([a.pings, b.pings]).toEqual([
      [{ peer: b.peer, isAnswer: true }],
      [{ peer: a.peer, isAnswer: false }],
    ])
  })

  it('reports handshake time, round trips and partial messages on a slow link', async () => {
    const far = new TestPeer(environment.network('far'))
    testPeers.push(far)
    await far.start()
    expect(
      await advanceUntilSettled(
        far.network.dial([await environment.viaSlowLink(a.network.addresses()[0]!)]),
      ),
    ).toBe(a.peer)
    await waitUntil(() => far.connects.length > 0 && a.connects.length > 0)
    for (const { handshakesMs } of [a, far]) {
      expect(handshakesMs[0]).toBeGreaterThan(4 * slowLink.roundTripMs)
    }
    far.network.greet!(a.peer)
    await waitUntil(() => far.roundTripsMs.length > 0)
    expect(far.roundTripsMs[0]).toBeGreaterThan(0.9 * slowLink.roundTripMs)

    await deliver(a, 'first', [far])
    await environment.pass(2 * slowLink.roundTripMs)
    const countBefore = far.dataCount
    a.publish('long'.repeat(50_000))
    await waitUntil(() => far.dataCount > countBefore + 1)
    expect(far.hasReceived('long')).toBe(false)
    // This ping's response is queued behind the long message, so its round trip must be longer.
    far.network.greet!(a.peer)
    await waitUntil(() => far.hasReceived('long') && far.roundTripsMs.length > 1)
    expect(far.roundTripsMs[1]).toBeGreaterThan(2 * slowLink.roundTripMs)
  })

  it('detects the closed port of a process that has exited', async () => {
    const [address] = b.network.addresses()
    expect(await advanceUntilSettled(a.network.isRefused(address!))).toBe(false)
    await b.network.stop()
    expect(await advanceUntilSettled(a.network.isRefused(address!))).toBe(true)
  })
})

async function startTestPeer(t: TestContext, handlers?: Partial<NetworkHandlers>) {
  const testPeer = new TestPeer(createLoopbackEnvironment().network(''))
  await testPeer.start(handlers)
  t.onTestFinished(() => testPeer.network.stop())
  return testPeer
}

describe('the libp2p network', () => {
  it('reports a host as arriving only while its connection is opening', async ({
    onTestFinished,
  }) => {
    const [a, b] = [
      new TestPeer(createLoopbackEnvironment().network('a')),
      new TestPeer(createLoopbackEnvironment().network('b')),
    ]
    for (const testPeer of [a, b]) {
      await testPeer.start()
      onTestFinished(() => testPeer.network.stop())
    }
    const address = a.network.addresses()[0]!
    const isArriving = (host = '127.0.0.1'): boolean =>
      a.network.isArriving!(`/ip4/${host}/tcp/4001`)
    const silent = connectToAddress(address)
    await expect.poll(isArriving).toBe(true)
    expect(isArriving('127.0.0.2')).toBe(false)
    silent.destroy()
    await expect.poll(isArriving).toBe(false)
    await b.network.dial([address])
    await expect.poll(() => a.connects).toEqual([b.peer])
    expect(isArriving()).toBe(false)
    const stuck = connectToAddress(address)
    onTestFinished(() => void stuck.destroy())
    await expect.poll(isArriving).toBe(true)
    const clockSpy = vi.spyOn(performance, 'now').mockReturnValue(performance.now() + 7000)
    const isStillArriving = isArriving()
    clockSpy.mockRestore()
    expect(isStillArriving).toBe(false)
  })

  it('fails a response whose connection is cut between two parts', async (t) => {
    const peer = await createLibp2p({
      addresses: { listen: ['/ip4/127.0.0.1/tcp/0'] },
      transports: [tcp()],
      connectionEncrypters: [noise()],
      streamMuxers: [yamux()],
    })
    t.onTestFinished(() => peer.stop())
    await peer.handle(protocolsOf('acceptance').sync, (stream) => {
      stream.send(lp.encode.single(Buffer.from('first part')))
    })

    const proxy = createServer()
    t.onTestFinished(() => void proxy.close())
    await once(proxy.listen(0, '127.0.0.1'), 'listening')
    const branch = await startTestPeer(t)
    const dialled = branch.network.dial([addressOf(proxy)])
    const [socket] = (await once(proxy, 'connection')) as [Socket]
    pipeline(socket, connectToAddress(String(peer.getMultiaddrs()[0])), socket, () => {})

    const response = branch.network.request((await dialled)!, Buffer.from('all'))
    const parts = response[Symbol.asyncIterator]()
    await parts.next()
    socket.destroy()

    await expect(parts.next()).rejects.toThrow('its response was cut off')
  })
})

describe('the libp2p network with a slow peer', () => {
  /**
   * Connects a peer that goes silent just as it accepts the gossipsub stream, as if its link had
   * failed. Resolves once that has happened.
   */
  async function connectAndFail(t: TestContext, address: string): Promise<void> {
    const failed = new AbortController()
    const muxer = yamux()()
    const failingMuxer: StreamMuxerFactory = {
      protocol: muxer.protocol,
      createStreamMuxer(connection) {
        const send: MessageStream['send'] = (data) => {
          if (Buffer.from(data.subarray()).includes('/meshsub/1.1.0\n')) failed.abort()
          return failed.signal.aborted || connection.send(data)
        }
        return muxer.createStreamMuxer(decorate(connection, { send }))
      },
    }

    const peer = await createLibp2p({
      transports: [tcp()],
      connectionEncrypters: [noise()],
      streamMuxers: [() => failingMuxer],
      connectionMonitor: { enabled: false },
      services: { identify: identify() },
    })
    t.onTestFinished(() => peer.stop())
    await peer.handle('/meshsub/1.1.0', () => {})
    await Promise.all([once(failed.signal, 'abort'), peer.dial(multiaddr(address))])
  }

  it('delivers to a new peer while another does not answer the opening of its stream', async (t) => {
    const office = await startTestPeer(t)
    const healthy = await startTestPeer(t)
    await connectAndFail(t, office.network.addresses()[0]!)

    await healthy.network.dial(office.network.addresses())
    const isDelivered = (): boolean => {
      office.publish(`lamp ${performance.now()}`)
      return healthy.hasReceived('lamp')
    }
    // By default libp2p gives up opening the stalled stream after 10 s. Wait less than that, or the
    // test would pass without the workaround.
    await expect.poll(isDelivered, { timeout: 8000 }).toBe(true)
  })

  it('accepts a peer while 199 others are in their handshake', async (t) => {
    const office = await startTestPeer(t)
    const branch = await startTestPeer(t)
    const address = office.network.addresses()[0]!
    for (let count = 0; count < 199; count += 1) {
      const slow = connectToAddress(address).on('error', () => {})
      t.onTestFinished(() => void slow.destroy())
      await once(slow, 'connect')
    }

    expect(await branch.network.dial([address])).toBe(office.peer)
  })

  it('applies back-pressure to a response', async (t) => {
    const response = { partCount: 0, isClosed: false }
    const office = await startTestPeer(t, {
      *onRequest() {
        try {
          while (response.partCount < 50) {
            response.partCount += 1
            yield new Uint8Array(2_000_000)
          }
        } finally {
          response.isClosed = true
        }
      },
    })
    const branch = await startTestPeer(t)
    await branch.network.dial(office.network.addresses())

    const parts = branch.network.request(office.peer, Buffer.from('all'))[Symbol.asyncIterator]()
    await parts.next()
    await parts.next()
    // The sender must stop in the third part: two parts have been read, and the 256 KiB
    // flow-control window is smaller than a part.
    expect(response.partCount).toBeLessThanOrEqual(3)

    await parts.return?.()
    await expect.poll(() => response.isClosed).toBe(true)
    expect(response.partCount).toBeLessThan(10)
  })
})
