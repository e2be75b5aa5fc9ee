/** Tests how long `start()` waits for the other nodes. */
import { createNode, defineChannel, type Node, type NodeOptions } from 'lampfield'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { silentLog } from '../../../src/engine/basics/log.ts'
import { makeTempDirectory } from '../../support/machine.ts'
import { startVirtualCluster } from '../../support/virtual-cluster.ts'

const isString = (value: unknown): value is string => typeof value === 'string'
const flags = defineChannel({ name: 'flags', value: isString, lasting: true })
const directory = makeTempDirectory()

function createLocalNode(options: NodeOptions = {}): Node {
  const node = createNode({
    channels: [flags],
    clusterKey: '1'.repeat(64),
    mdns: false,
    listen: ['127.0.0.1:0'],
    ...options,
  })
  onTestFinished(() => node.stop({ handOverMs: 0 }))
  return node
}

async function startNodeWithFlag(): Promise<Node> {
  const node = createLocalNode({ entityId: '02:00:00:00:00:01' })
  await node.start()
  await node.set(flags, 'sale', 'on')
  return node
}

describe('start() beside a running node', () => {
  test('lets a script read a value, and write one before it stops', async () => {
    const server = await startNodeWithFlag()

    const script = createLocalNode({ peers: server.addresses() })
    await script.start()
    expect(script.get(flags, 'sale')).toBe('on')
    await script.set(flags, 'job', 'done')
    await script.stop()

    expect(server.get(flags, 'job')).toBe('done')
  })

  test('waits in each of two overlapping calls', async () => {
    const server = await startNodeWithFlag()
    const node = createLocalNode({ peers: server.addresses() })

    const reads = [node.start(), node.start()].map((call) =>
      call.then(() => node.get(flags, 'sale')),
    )
    expect(await Promise.all(reads)).toEqual(['on', 'on'])
  })

  test('waits for a server that only the data directory names', async () => {
    const server = await startNodeWithFlag()
    const before = createLocalNode({ dataDirectory: directory, peers: server.addresses() })
    await before.start()
    await before.stop()
    await server.set(flags, 'sale', 'off')

    const after = createLocalNode({ dataDirectory: directory })
    await after.start()
    expect(after.get(flags, 'sale')).toBe('off')
  })

  test('resolves at once with waitForJoin: false', async () => {
    const server = await startNodeWithFlag()
    const node = createLocalNode({ peers: server.addresses() })

    await node.start({ waitForJoin: false })
    expect(node.hasJoined()).toBe(false)
  })
})

describe('start() without a running node', () => {
  test('does not wait if the node can have no peers', async () => {
    const node = createLocalNode()
    await node.start()
    expect(node.hasJoined()).toBe(false)
  })

  async function createLoneNode() {
    const [cluster, server] = await startVirtualCluster(1)
    await server.stop()
    return { cluster, node: server.node }
  }

  test('resolves when the search has ended', async () => {
    const { cluster, node } = await createLoneNode()
    await cluster.letRun(node.start({ waitForJoin: true }))
    expect(node.isReady()).toBe(true)
  })

  test('resolves when the node is stopped, and does not delay the stop', async () => {
    const { cluster, node } = await createLoneNode()
    const started = node.start({ waitForJoin: true })
    await cluster.pass(100)

    const stoppedAt = cluster.clock.now()
    await cluster.letRun(Promise.all([started, node.stop()]))
    expect(cluster.clock.now() - stoppedAt).toBeLessThan(100)
  })

  test('stops the node and rejects when its signal is aborted', async () => {
    const { cluster, node } = await createLoneNode()
    const controller = new AbortController()
    cluster.clock.after(100, () => controller.abort())

    const started = node.start({ waitForJoin: true, signal: controller.signal })
    await expect(cluster.letRun(started)).rejects.toMatchObject({ code: 'aborted' })
    expect(node.status).toBe('stopped')
  })
})

describe('start() during a long transfer', () => {
  test('resolves after 15 seconds with a warning, and the node joins later', async () => {
    const warn = vi.fn<(message: string) => void>()
    const options = { channels: [flags], log: { ...silentLog, warn } }
    const [cluster, office, branch] = await startVirtualCluster(2, options)
    await branch.stop()
    for (let number = 0; number < 40; number += 1) {
      // Random text, because a sync compresses its response.
      const note = Array.from({ length: 350 }, () => cluster.random().toString(36).slice(2, 12))
      await office.node.set(flags, `note${number}`, note.join(''))
    }
    cluster.hub.line([branch.name], { roundTripMs: 40, kbitPerSecond: 32 })

    let hasResolved = false
    void branch.node.start({ waitForJoin: true }).then(() => (hasResolved = true))
    expect(await cluster.until(() => hasResolved, 20_000, 100)).toBe(15_000)
    expect(branch.node.hasJoined()).toBe(false)
    expect(warn.mock.calls.flat()).toContainEqual(expect.stringContaining('still waiting for'))

    await cluster.until(() => branch.node.isReady(), 120_000, 1000)
    expect(branch.node.list(flags)).toHaveLength(40)
  })
})
