/** Tests a node whose configured peer refuses its cluster key or name, on loopback. */
import { createNode, defineChannel, type Node, type NodeOptions } from 'lampfield'
import { describe, test, type TestContext } from 'vitest'
import { join } from 'node:path'
import { silentLog } from '../../../src/engine/basics/log.ts'
import { makeTempDirectory } from '../../support/machine.ts'
import { until } from '../../support/wait.ts'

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
    await mistyped.start({ waitForJoin: false })
    await until(() => mistyped.conditions().some(({ kind }) => kind === 'values-missing'))
    t.expect(mistyped.isReady()).toBe(false)
    await mistyped.stop()

    const corrected = createLocalNode(t, options)
    await corrected.start()
    t.expect([corrected.isReady(), corrected.get(flags, 'sale')]).toEqual([true, 'on'])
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
