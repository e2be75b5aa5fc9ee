/** Tests a node whose configured peer refuses its cluster key or name, on loopback. */
import { createNode, defineChannel, type Node, type NodeOptions } from 'lampfield'
import { describe, test, type TestContext } from 'vitest'
import { once } from 'node:events'
import { connect, createServer, type AddressInfo } from 'node:net'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { silentLog } from '../../../../src/engine/basics/log.ts'
import { makeTempDirectory } from '../../../support/machine.ts'
import { until } from '../../../support/wait.ts'

const isString = (value: unknown): value is string => typeof value === 'string'
const flags = defineChannel({ name: 'flags', value: isString, lasting: true })
const directory = makeTempDirectory()
const wrongKey = '2'.repeat(64)

function createLocalNode(t: TestContext, options: NodeOptions = {}): Node {
  const node = createNode({
    channels: [flags],
    clusterKey: '1'.repeat(64),
    mdns: false,
    listen: ['127.0.0.1:0'],
    log: silentLog,
    ...options,
  })
  t.onTestFinished(() => node.stop({ handOverMs: 0 }))
  return node
}

async function startServer(t: TestContext): Promise<Node> {
  const node = createLocalNode(t, { entityId: '02:00:00:00:00:01' })
  await node.start()
  await node.set(flags, 'sale', 'on')
  return node
}

/** Forwards connections to a node across a slow link, but resets the first `resetCount` handshakes. */
async function startProxy(t: TestContext, node: Node, resetCount: number): Promise<string> {
  const nodePort = Number(node.addresses()[0]!.split('/')[4])
  const proxy = createServer((inbound) => {
    const outbound = connect(nodePort, '127.0.0.1')
    for (const [from, to] of [
      [inbound, outbound],
      [outbound, inbound],
    ] as const) {
      from.on('data', (data) => setTimeout(() => to.write(data), 100))
      from.on('error', () => {}).on('close', () => to.destroy())
    }
    inbound.once('data', () => {
      resetCount -= 1
      if (resetCount >= 0) inbound.resetAndDestroy()
    })
  })
  await once(proxy.listen(0, '127.0.0.1'), 'listening')
  t.onTestFinished(() => void proxy.close())
  return `127.0.0.1:${(proxy.address() as AddressInfo).port}`
}

describe.concurrent('a handshake that a proxy resets', () => {
  test('is no refusal if it happens once, even to nodes that have found each other', async (t) => {
    const server = await startServer(t)
    await until(() => server.isReady())
    const warnings: string[] = []
    const log = { ...silentLog, warn: (message: string) => void warnings.push(message) }
    const first = createLocalNode(t, { log, peers: [await startProxy(t, server, 1)] })
    const secondProxy = await startProxy(t, server, 1)

    const started = first.start()
    await until(() => first.status === 'running')
    const second = createLocalNode(t, { log, peers: [secondProxy, ...first.addresses()] })
    const values = await Promise.all([
      started.then(() => first.get(flags, 'sale')),
      second.start().then(() => second.get(flags, 'sale')),
    ])
    t.expect(values).toEqual(['on', 'on'])

    await sleep(1000)
    t.expect(warnings.filter((message) => message.includes('cluster key'))).toEqual([])
  })

  test('rejects the start if it happens every time, and names the proxy as a cause', async (t) => {
    const proxy = await startProxy(t, await startServer(t), Number.POSITIVE_INFINITY)

    await t.expect(createLocalNode(t, { peers: [proxy] }).start()).rejects.toThrow('or is a proxy')
  })
})

describe.concurrent('a node that its peer refuses', () => {
  test.for([
    ['key', { clusterKey: wrongKey }],
    ['name', { cluster: 'typo' }],
  ] as const)('rejects its start, and names the cluster %s', async ([setting, options], t) => {
    const server = await startServer(t)
    const node = createLocalNode(t, { ...options, peers: server.addresses() })

    await t.expect(node.start()).rejects.toMatchObject({
      code: 'peer-unreachable',
      message: t.expect.stringContaining(`refuses its cluster ${setting}`),
    })
    t.expect(node.status).toBe('stopped')
  })

  test('is not ready with the store that it filled under another key', async (t) => {
    const server = await startServer(t)
    const options = { dataDirectory: join(directory, 'pod'), peers: server.addresses() }
    const before = createLocalNode(t, options)
    await before.start()
    await before.stop()

    const mistyped = createLocalNode(t, { ...options, clusterKey: wrongKey })
    const [, movedFrom] = /movedFrom: '(.+)'/.exec(String(await mistyped.start().catch(String)))!

    const corrected = createLocalNode(t, options)
    await corrected.start()
    t.expect([corrected.isReady(), corrected.get(flags, 'sale')]).toEqual([true, 'on'])
    await corrected.stop()

    const moved = createLocalNode(t, { ...options, clusterKey: wrongKey, movedFrom })
    await moved.start({ waitForJoin: false })
    await until(() => moved.conditions().some(({ kind }) => kind === 'values-missing'))
    t.expect(moved.isReady()).toBe(false)
  })

  test('starts if another peer has sent the values', async (t) => {
    const [server, stranger] = [await startServer(t), createLocalNode(t, { clusterKey: wrongKey })]
    await stranger.start()
    await until(() => server.isReady())
    const node = createLocalNode(t, { peers: [...stranger.addresses(), ...server.addresses()] })

    await node.start()
    t.expect(node.get(flags, 'sale')).toBe('on')
  })
})
