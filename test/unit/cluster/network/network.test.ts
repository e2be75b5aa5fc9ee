/**
 * What the core relies on from every `Network`. The invariants are checked on the virtual network,
 * so it must behave as the real one does.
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
import { pass } from '../../../support/wait.ts'

interface Medium {
  network(name: string): Network
  pass(ms: number): Promise<void>
  /** The address at which the network `far` reaches another one over the slow line. */
  overLine(address: string): Promise<string>
}

const line = { roundTripMs: 100, kbitPerSecond: 1000 }

function virtualMedium(): Medium {
  const clock = new VirtualClock()
  const lan = new VirtualLan(clock, seededRandom(1))
  lan.line(['far'], line)
  return {
    network: (name) => new VirtualNetwork(lan, name),
    pass: (ms) => clock.advance(ms),
    overLine: async (address) => address,
  }
}

function loopback(): Medium {
  const options = {
    cluster: 'acceptance',
    listen: ['/ip4/127.0.0.1/tcp/0'],
    mdns: false,
    clusterKeys: [],
    log: silentLog,
  }
  return { network: () => new Libp2pNetwork(options), pass, overLine }
}

/** A TCP proxy with the delay and the rate of the line. It takes one connection. */
async function overLine(address: string): Promise<string> {
  const carry = async (from: Socket, to: Socket): Promise<void> => {
    let [busyUntil, written] = [0, Promise.resolve()]
    for await (const data of from as AsyncIterable<Buffer>) {
      for (let start = 0; start < data.length; start += 1400) {
        const packet = data.subarray(start, start + 1400)
        busyUntil =
          Math.max(busyUntil, performance.now()) + (8 * packet.length) / line.kbitPerSecond
        const at = busyUntil + line.roundTripMs / 2
        written = written.then(() => pass(at - performance.now())).then(() => void to.write(packet))
      }
    }
  }
  const proxy = createServer({ noDelay: true }, (from) => {
    proxy.close()
    const to = connectToAddress(address)
    const end = (): void => [from, to].forEach((each) => each.destroy())
    Promise.race([carry(from, to), carry(to, from)]).then(end, end)
  })
  await once(proxy.listen(0, '127.0.0.1'), 'listening')
  return addressOf(proxy)
}

const addressOf = (server: Server): string =>
  `/ip4/127.0.0.1/tcp/${(server.address() as AddressInfo).port}`

const connectToAddress = (address: string): Socket =>
  connectTo({ port: Number(address.split('/')[4]), host: '127.0.0.1', noDelay: true })

/** A network with handlers that note each call. */
class Station {
  readonly identity = createIdentity()
  readonly peer = this.identity.peerId
  readonly messages: { readonly text: string; readonly neighbour: string }[] = []
  readonly connects: string[] = []
  readonly disconnects: { readonly peer: string; readonly host: string }[] = []
  readonly greetings: { readonly peer: string; readonly isAnswer: boolean }[] = []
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
        this.greetings.push({ peer, isAnswer })
        if (isAnswer) this.roundTripsMs.push(roundTripMs!)
      },
      ...handlers,
    })
  }

  publish(text: string): void {
    this.network.publish(Buffer.from(text))
  }

  async ask(peer: string, question: string): Promise<string[]> {
    const parts: string[] = []
    for await (const part of this.network.request(peer, Buffer.from(question))) {
      parts.push(Buffer.from(part).toString())
    }
    return parts
  }

  heard(beginning: string): boolean {
    return this.messages.some(({ text }) => text.startsWith(beginning))
  }
}

describe.each([
  { name: 'the virtual network', open: virtualMedium },
  { name: 'libp2p on loopback', open: loopback },
])('$name', ({ open }) => {
  let medium: Medium
  let stations: Station[]
  let [a, b, c]: [Station, Station, Station] = [undefined!, undefined!, undefined!]

  beforeEach(async () => {
    medium = open()
    stations = [a, b, c] = [
      new Station(medium.network('a')),
      new Station(medium.network('b')),
      new Station(medium.network('c')),
    ]
    for (const station of stations) await station.start()
  })
  afterEach(async () => {
    for (const { network } of stations) await network.stop()
  })

  const happens = async (condition: () => boolean): Promise<void> => {
    for (let step = 0; !condition(); step += 1) {
      if (step === 1000) throw new Error(`this did not come true: ${String(condition)}`)
      await medium.pass(20)
    }
  }
  /** The result of a promise that needs the time of the medium. */
  const settled = async <T>(promise: Promise<T>): Promise<T> => {
    let isSettled = false
    const note = (): void => void (isSettled = true)
    promise.then(note, note)
    await happens(() => isSettled)
    return promise
  }
  const connect = async (from: Station, to: Station): Promise<void> => {
    expect(await settled(from.network.dial(to.network.addresses(), to.peer))).toBe(to.peer)
    await happens(() => from.connects.includes(to.peer) && to.connects.includes(from.peer))
  }

  it('dials each address until it reaches the peer', async () => {
    const [gone] = c.network.addresses()
    await c.network.stop()
    expect(await settled(a.network.dial([gone!]))).toBeUndefined()
    expect(await settled(a.network.dial(b.network.addresses(), c.peer))).toBeUndefined()
    expect(await settled(a.network.dial([gone!, ...b.network.addresses()]))).toBe(b.peer)
  })

  it('reports each connection and its end once, on both sides', async () => {
    await connect(a, b)
    expect(await settled(a.network.dial(b.network.addresses(), b.peer))).toBe(b.peer)
    expect(await settled(b.network.dial(a.network.addresses()))).toBe(a.peer)
    await medium.pass(300)
    expect([a.connects, b.connects, a.disconnects, b.disconnects]).toEqual([
      [b.peer],
      [a.peer],
      [],
      [],
    ])

    a.network.disconnect(b.peer)
    a.network.disconnect(b.peer)
    await happens(() => a.disconnects.length > 0 && b.disconnects.length > 0)
    await medium.pass(300)
    for (const [station, other] of [
      [a, b],
      [b, a],
    ] as const) {
      expect(station.disconnects).toEqual([{ peer: other.peer, host: expect.any(String) }])
      expect(other.network.addresses()[0]).toContain(`${station.disconnects[0]!.host}/`)
    }

    a.connects.length = b.connects.length = 0
    await connect(b, a)
    expect([a.connects, b.connects]).toEqual([[b.peer], [a.peer]])
  })

  /**
   * Publishes until a message arrives at all of them, because a new connection loses the first
   * ones.
   */
  const deliver = async (from: Station, text: string, to: readonly Station[]): Promise<void> => {
    for (let count = 1; count <= 200; count += 1) {
      from.publish(`${text} ${count}`)
      await medium.pass(50)
      if (to.every((station) => station.heard(text))) return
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
    await happens(() => b.heard('keep'))
    await deliver(a, 'forward more', [c])
    expect(c.heard('keep')).toBe(false)
    for (const [station, neighbour] of [
      [b, a],
      [c, b],
    ] as const) {
      expect(station.messages.every((message) => message.neighbour === neighbour.peer)).toBe(true)
      expect(new Set(station.messages.map(({ text }) => text)).size).toBe(station.messages.length)
    }
    expect(a.messages).toEqual([])
  })

  it('returns the parts of a response in order, as long as the peer is connected', async () => {
    await expect(settled(a.ask(b.peer, 'too early'))).rejects.toThrow()
    await connect(a, b)
    const numbers = Array.from({ length: 50 }, (_, part) => String(part))
    expect(await settled(a.ask(b.peer, 'question'))).toEqual([a.peer, 'question', ...numbers])
    expect(await settled(b.ask(a.peer, 'back'))).toEqual([b.peer, 'back', ...numbers])
    await b.network.stop()
    await expect(settled(a.ask(b.peer, 'at once'))).rejects.toThrow()
    await happens(() => a.disconnects.length > 0)
    await expect(settled(a.ask(b.peer, 'too late'))).rejects.toThrow()
  })

  it('answers a ping', async () => {
    await connect(a, b)
    a.network.greet!(b.peer)
    await happens(() => a.greetings.length > 0)
    expect([a.greetings, b.greetings]).toEqual([
      [{ peer: b.peer, isAnswer: true }],
      [{ peer: a.peer, isAnswer: false }],
    ])
  })

  it('reports handshake time, round trips and partial messages on a slow link', async () => {
    const far = new Station(medium.network('far'))
    stations.push(far)
    await far.start()
    expect(
      await settled(far.network.dial([await medium.overLine(a.network.addresses()[0]!)])),
    ).toBe(a.peer)
    await happens(() => far.connects.length > 0 && a.connects.length > 0)
    for (const { handshakesMs } of [a, far]) {
      expect(handshakesMs[0]).toBeGreaterThan(4 * line.roundTripMs)
    }
    far.network.greet!(a.peer)
    await happens(() => far.roundTripsMs.length > 0)
    expect(far.roundTripsMs[0]).toBeGreaterThan(0.9 * line.roundTripMs)

    await deliver(a, 'first', [far])
    await medium.pass(2 * line.roundTripMs)
    const countBefore = far.dataCount
    a.publish('long'.repeat(50_000))
    await happens(() => far.dataCount > countBefore + 1)
    expect(far.heard('long')).toBe(false)
    // The ack waits behind the message.
    far.network.greet!(a.peer)
    await happens(() => far.heard('long') && far.roundTripsMs.length > 1)
    expect(far.roundTripsMs[1]).toBeGreaterThan(2 * line.roundTripMs)
  })

  it('detects the closed port of a process that has exited', async () => {
    const [address] = b.network.addresses()
    expect(await a.network.isRefused(address!)).toBe(false)
    await b.network.stop()
    // A host that failed as well refuses nothing, which the virtual network decides by chance.
    let isRefused = false
    for (let attempt = 0; attempt < 50 && !isRefused; attempt += 1) {
      isRefused = await a.network.isRefused(address!)
    }
    expect(isRefused).toBe(true)
  })
})

async function startStation(t: TestContext, handlers?: Partial<NetworkHandlers>) {
  const station = new Station(loopback().network(''))
  await station.start(handlers)
  t.onTestFinished(() => station.network.stop())
  return station
}

describe('the libp2p network', () => {
  it('reports a host as arriving only while its connection is opening', async ({
    onTestFinished,
  }) => {
    const [a, b] = [new Station(loopback().network('a')), new Station(loopback().network('b'))]
    for (const station of [a, b]) {
      await station.start()
      onTestFinished(() => station.network.stop())
    }
    const [address] = a.network.addresses() as [string]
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
    const later = vi.spyOn(performance, 'now').mockReturnValue(performance.now() + 7000)
    const isStillArriving = isArriving()
    later.mockRestore()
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
    const branch = await startStation(t)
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
  /** Resolves when the link of a peer has failed, as it accepts the stream of gossipsub. */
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
    const office = await startStation(t)
    const healthy = await startStation(t)
    await connectAndFail(t, office.network.addresses()[0]!)

    await healthy.network.dial(office.network.addresses())
    const isDelivered = (): boolean => {
      office.publish(`lamp ${performance.now()}`)
      return healthy.heard('lamp')
    }
    // By default, libp2p ends the failed opening after 10 s, so the wait must be shorter.
    await expect.poll(isDelivered, { timeout: 8000 }).toBe(true)
  })

  it('accepts a peer while 199 others are in their handshake', async (t) => {
    const office = await startStation(t)
    const branch = await startStation(t)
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
    const office = await startStation(t, {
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
    const branch = await startStation(t)
    await branch.network.dial(office.network.addresses())

    const parts = branch.network.request(office.peer, Buffer.from('all'))[Symbol.asyncIterator]()
    await parts.next()
    await parts.next()
    // Two parts have arrived, and the window of 256 KiB ends in the third.
    expect(response.partCount).toBeLessThanOrEqual(3)

    await parts.return?.()
    await expect.poll(() => response.isClosed).toBe(true)
    expect(response.partCount).toBeLessThan(10)
  })
})
