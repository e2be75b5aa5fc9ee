/** Runs the example applications with as many users and keys as a real deployment has. */
import { once } from 'node:events'
import { Server } from 'node:http'
import { Server as TcpServer, type AddressInfo } from 'node:net'
import { createNode, defineChannel, isFiniteNumber, sumReducer, type Node } from 'lampfield'
import { afterAll, afterEach, describe, expect, test, vi } from 'vitest'
import { WebSocket } from 'ws'
import { makeTempDirectory } from '../support/machine.ts'
import { example, read } from '../support/manual-pages.ts'
import { services } from './fragments/own-reducer.ts'
import { jobs, longestWait, report, summary } from './fragments/worker-load.ts'

const directory = makeTempDirectory()
const nodes: Node[] = []
const servers: Server[] = []

// The examples run unchanged, but their nodes and web servers are redirected to free loopback
// ports.
vi.mock(import('lampfield'), async (importOriginal) => {
  const library = await importOriginal()
  const createLocalNode: typeof createNode = (options) => {
    const dataDirectory = options?.dataDirectory && directory
    const node = library.createNode({
      ...options,
      dataDirectory,
      mdns: false,
      listen: ['127.0.0.1:0'],
    })
    nodes.push(node)
    return node
  }
  return { ...library, createNode: createLocalNode }
})
Server.prototype.listen = function (this: Server) {
  servers.push(this)
  TcpServer.prototype.listen.call(this, { host: '127.0.0.1', port: 0 })
  return this
}

// Test files share their modules, so none may be carried into this file or out of it.
vi.hoisted(() => vi.resetModules())
const log = vi.spyOn(console, 'log').mockImplementation(() => {})
afterAll(() => {
  log.mockRestore()
  Reflect.deleteProperty(Server.prototype, 'listen')
  vi.doUnmock(import('lampfield'))
  vi.resetModules()
})

const stopSignals = ['SIGINT', 'SIGTERM'] as const
const runnerHandlers = stopSignals.flatMap((signal) => process.listeners(signal))

afterEach(async () => {
  for (const signal of stopSignals) {
    for (const handler of process.listeners(signal)) {
      if (!runnerHandlers.includes(handler)) process.off(signal, handler)
    }
  }
  for (const server of servers.splice(0)) server.close().closeAllConnections()
  await Promise.all(nodes.splice(0).map((node) => node.stop()))
})

const names = (prefix: string, length: number): string[] =>
  Array.from({ length }, (_, at) => `${prefix}${at}`)

async function serverUrl(): Promise<string> {
  const server = servers[0]!
  if (!server.listening) await once(server, 'listening')
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
}

async function requestAll(method: string, paths: readonly string[]): Promise<string[]> {
  const url = await serverUrl()
  return Promise.all(paths.map(async (path) => (await fetch(`${url}/${path}`, { method })).text()))
}

describe('the example', () => {
  test('presence batches its broadcasts when a server with 150 users joins another', async () => {
    await import('../../src/examples/presence.ts')
    const url = await serverUrl()
    const lengths: number[] = []
    const sockets = names('here', 150).map((user) =>
      new WebSocket(`${url}/${user}`).on('message', (list: Buffer) =>
        lengths.push(JSON.parse(list.toString()).length),
      ),
    )
    const socketsShowing = (users: number): number =>
      lengths.filter((length) => length === users).length
    await expect.poll(() => socketsShowing(150)).toBe(150)

    const online = defineChannel({ name: 'online', value: isFiniteNumber, reducer: sumReducer })
    const other = createNode({ cluster: 'chat', channels: [online] })
    await other.start()
    await Promise.all(names('there', 150).map((user) => other.set(online, user, 1)))
    lengths.length = 0
    other.usePeers(nodes[0]!.addresses())

    await expect.poll(() => socketsShowing(300)).toBeGreaterThanOrEqual(150)
    expect(lengths.length).toBeLessThan(10 * 150)

    for (const socket of sockets) socket.close()
    await expect.poll(() => nodes[0]!.list('online').length).toBe(150)
  })

  test('presence survives a socket that closes after its node has stopped', async () => {
    const emit = vi.spyOn(WebSocket.prototype, 'emit')
    vi.resetModules()
    await import('../../src/examples/presence.ts')
    const socket = new WebSocket(`${await serverUrl()}/ann`)
    await once(socket, 'message')
    await nodes[0]!.stop()

    emit.mockClear()
    socket.close()

    // Wait for two `close` events: one from the client's socket and one from the server's.
    await expect.poll(() => emit.mock.results.length).toBe(2)
    expect(emit.mock.results.map(({ type }) => type)).toEqual(['return', 'return'])
    emit.mockRestore()
  })

  test('flags stores 200 flags', async () => {
    await import('../../src/examples/flags.ts')
    await requestAll('PUT', names('flag', 200))
    expect(nodes[0]!.list('flags')).toHaveLength(200)
  })

  test('slots books only its 10 places for 200 concurrent requests', async () => {
    await import('../../src/examples/slots.ts')
    const responses = await requestAll('POST', names('', 200))
    expect(responses.filter((text) => text === 'no place is free here')).toHaveLength(190)
  })

  test('lamp-page sends each of 5,000 lamps once', async () => {
    await import('../../src/examples/lamp-page.ts')
    const node = nodes[0]!
    await Promise.all(
      names('PJSIP/desk', 5000).map((device) => node.set('device_state', device, 'INUSE')),
    )

    const response = await fetch(`${await serverUrl()}/changes`)
    await node.set('device_state', 'PJSIP/last', 'BUSY')
    let events = ''
    for await (const part of response.body!.pipeThrough(new TextDecoderStream())) {
      events += part
      if (events.includes('BUSY')) break
    }
    expect(events.match(/"INUSE"/g)).toHaveLength(5000)
  })

  test('worker-load and own-reducer handle 1,000 keys', async () => {
    const node = createNode({ channels: [jobs, longestWait, services] })
    await node.start({ waitForJoin: false })
    await Promise.all(
      names('queue', 1000).map((queue) => report(node, queue, { jobs: 1, waitMs: 1 })),
    )
    await Promise.all(names('service', 1000).map((name) => node.set(services, name, 'up')))

    expect(summary(node)).toHaveLength(1000)
    expect(node.list(services).filter(({ value }) => value.state === 'up')).toHaveLength(1000)
  })

  test('hot-reload starts no node on import, and one for all reloads', async () => {
    expect(read('test/examples/fragments/hot-reload.ts')).toContain(
      example('library-deployment.md', 'globalThis'),
    )

    const first = await import('./fragments/hot-reload.ts')
    vi.resetModules()
    const second = await import('./fragments/hot-reload.ts')

    expect(second === first).toBe(false)
    expect(nodes).toHaveLength(0)
    expect(await second.getNode()).toBe(await first.getNode())
    expect(nodes).toHaveLength(1)
  })
})
