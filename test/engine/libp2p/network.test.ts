/**
 * Tests the libp2p network on loopback, in situations that the virtual network does not simulate.
 * `support/network-contract` has the scenarios for both.
 */
import { spawn } from 'node:child_process'
import { hash } from 'node:crypto'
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
import { describe, expect, it, vi, type TestContext, type Mock } from 'vitest'
import { silentLog } from '../../../src/engine/basics/log.ts'
import { decorate } from '../../../src/engine/libp2p/workarounds/decorate.ts'
import { createIdentity } from '../../../src/engine/network/identity.ts'
import { Libp2pNetwork } from '../../../src/engine/libp2p/libp2p-network.ts'
import type { NetworkHandlers } from '../../../src/engine/network/network.ts'
import { createPrivateNetwork } from '../../../src/engine/libp2p/private-network.ts'
import { protocolsOf } from '../../../src/engine/libp2p/protocols.ts'
import { idleHandlers } from '../../support/idle-handlers.ts'
import { sleep } from '../../support/wait.ts'

const addressOf = (server: Server): string =>
  `/ip4/127.0.0.1/tcp/${(server.address() as AddressInfo).port}`

const connectToAddress = (address: string): Socket =>
  connectTo({ port: Number(address.split('/')[4]), host: '127.0.0.1', noDelay: true })

/** Wraps a network with handlers that record their calls, for the tests to inspect. */
class TestPeer {
  readonly network: Libp2pNetwork
  readonly identity = createIdentity()
  readonly peer = this.identity.peerId
  readonly messages: string[] = []
  readonly connects: string[] = []

  constructor(clusterKeys: readonly Uint8Array[] = [new Uint8Array(32)]) {
    const listen = ['/ip4/127.0.0.1/tcp/0']
    this.network = new Libp2pNetwork({
      cluster: 'acceptance',
      listen,
      mdns: false,
      clusterKeys,
      log: silentLog,
    })
  }

  start(handlers: Partial<NetworkHandlers> = {}): Promise<void> {
    return this.network.start(this.identity, {
      ...idleHandlers,
      onMessage: (data) => {
        this.messages.push(Buffer.from(data).toString())
        return true
      },
      onRequest: () => [],
      onConnect: (peer) => this.connects.push(peer),
      onDisconnect: () => {},
      onDiscover: () => {},
      ...handlers,
    })
  }

  publish(text: string): void {
    this.network.publish(Buffer.from(text))
  }

  hasReceived(prefix: string): boolean {
    return this.messages.some((text) => text.startsWith(prefix))
  }
}

async function startTestPeer(t: TestContext, handlers?: Partial<NetworkHandlers>) {
  const testPeer = new TestPeer()
  await testPeer.start(handlers)
  t.onTestFinished(() => testPeer.network.stop())
  return testPeer
}

/** Dials an address many times, and returns the handler that has received the diagnoses. */
async function expectEachDialDiagnosed(t: TestContext, address: string): Promise<Mock> {
  const onObstacle = vi.fn()
  const dialler = new TestPeer([new Uint8Array(32)])
  await dialler.start({ onObstacle })
  t.onTestFinished(() => dialler.network.stop())

  // The first refusal is not reported.
  for (let count = 0; count < 41; count += 1) await dialler.network.dial([address])
  await expect.poll(() => onObstacle.mock.calls.length, { timeout: 10_000 }).toBe(40)
  return onObstacle
}

describe('the libp2p network', () => {
  it('answers a ping', async (t) => {
    const onGreeting = vi.fn()
    const a = await startTestPeer(t, { onGreeting })
    const b = await startTestPeer(t)
    await a.network.dial(b.network.addresses())

    a.network.greet(b.peer)

    await expect.poll(() => onGreeting.mock.calls).toEqual([[b.peer, true, expect.any(Number)]])
  })

  it('does not take a missing route for a refusal', async (t) => {
    const { network } = await startTestPeer(t)
    // TCP has no route to the broadcast address of the loopback network.
    const address = '/ip4/127.255.255.255/tcp/4001'

    expect(await network.isRefused(address)).toBe(false)
  })

  it('diagnoses a different cluster key, however the hang-up crosses its writes', async (t) => {
    // The peer needs a process of its own, so that it can hang up between two writes of the dialler.
    const script = `const server = net.createServer((socket) => {
      socket.on('error', () => {}).once('data', () => socket.resetAndDestroy())
    }).listen(0, '127.0.0.1', () => console.log(server.address().port))`
    const peer = spawn(process.execPath, ['-e', script])
    t.onTestFinished(() => void peer.kill())
    const address = `/ip4/127.0.0.1/tcp/${Number(String(await once(peer.stdout, 'data')))}`

    const onObstacle = await expectEachDialDiagnosed(t, address)
    expect(onObstacle).toHaveBeenLastCalledWith({ kind: 'cluster-key', host: '127.0.0.1' })
  })

  it('diagnoses another program at the port, whatever its reply decrypts to', async (t) => {
    let replyCount = 0
    const server = createServer((socket) => {
      socket.on('error', () => {})
      socket.once('data', () => {
        replyCount += 1
        socket.end(hash('sha512', String(replyCount)))
      })
    })
    await once(server.listen(0, '127.0.0.1'), 'listening')
    t.onTestFinished(() => void server.close())
    const address = `/ip4/127.0.0.1/tcp/${(server.address() as AddressInfo).port}`

    await expectEachDialDiagnosed(t, address)
  })

  it('reports a host as arriving only while its connection is opening', async (t) => {
    const a = await startTestPeer(t)
    const b = await startTestPeer(t)
    const address = a.network.addresses()[0]!
    const isArriving = (host = '127.0.0.1'): boolean =>
      a.network.isArriving(`/ip4/${host}/tcp/4001`)
    const opening = connectToAddress(address)
    await once(opening, 'connect')
    await sleep(100)
    expect(isArriving(), 'a probe of the port, which sends nothing').toBe(false)
    opening.write('x')
    await expect.poll(() => isArriving()).toBe(true)
    expect(isArriving('127.0.0.2')).toBe(false)
    opening.destroy()
    await expect.poll(() => isArriving()).toBe(false)
    await b.network.dial([address])
    await expect.poll(() => a.connects).toEqual([b.peer])
    expect(isArriving()).toBe(false)
    const stuck = connectToAddress(address)
    t.onTestFinished(() => void stuck.destroy())
    stuck.write('x')
    await expect.poll(() => isArriving()).toBe(true)
    const clockSpy = vi.spyOn(performance, 'now').mockReturnValue(performance.now() + 7000)
    const isStillArriving = isArriving()
    clockSpy.mockRestore()
    expect(isStillArriving).toBe(false)
  })

  it('fails a response whose connection is cut between two parts', async (t) => {
    const peer = await createLibp2p({
      addresses: { listen: ['/ip4/127.0.0.1/tcp/0'] },
      transports: [tcp()],
      connectionProtector: () => createPrivateNetwork([new Uint8Array(32)], silentLog, () => {}),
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
      connectionProtector: () => createPrivateNetwork([new Uint8Array(32)], silentLog, () => {}),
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

    const parts = branch.network.request(office.peer, Buffer.from('all'))
    await parts.next()
    await parts.next()
    // The sender must stop in the third part: two parts have been read, and the 256 KiB
    // flow-control window is smaller than a part.
    expect(response.partCount).toBeLessThanOrEqual(3)

    await parts.return(undefined)
    await expect.poll(() => response.isClosed).toBe(true)
    expect(response.partCount).toBeLessThan(10)
  })
})
