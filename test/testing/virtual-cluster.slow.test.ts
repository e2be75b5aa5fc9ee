/**
 * Checks that waiting in `lampfield/testing` is reliable: calls finish in virtual time, and a wait
 * that cannot succeed fails the test.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { NodeOptions } from 'lampfield'
import { VirtualCluster } from 'lampfield/testing'
import { describe, expect, onTestFinished, test, vi } from 'vitest'

async function startWriter() {
  const cluster = new VirtualCluster({ seed: 1 })
  const [writer, reader] = await cluster.add(2, { channels: ['shared_db'] })
  await cluster.settle()
  await writer.node.set('shared_db', 'site/mode', 'night')
  return { cluster, writer: writer, reader: reader }
}

describe('a call without letRun', () => {
  test('drain finishes', async () => {
    const { writer, reader } = await startWriter()
    for (let number = 1; number <= 1500; number += 1) {
      await writer.node.set('shared_db', `cidname/${number}`, 'Ann')
      if (number % 500 === 0) await writer.node.drain()
    }
    expect(reader.node.get('shared_db', 'cidname/1000')).toBe('Ann')
  })

  test('stop finishes on several nodes at once, and then the clock stands still', async () => {
    const { cluster, writer, reader } = await startWriter()
    await reader.node.set('shared_db', 'site/door', 'open')
    await Promise.all([writer.node.stop(), reader.node.stop()])

    await sleep(1)
    const stoppedAt = cluster.clock.now()
    await sleep(10)
    expect([writer.node.status, cluster.clock.now()]).toEqual(['stopped', stoppedAt])
  })

  test.for(['killed', 'suspended'])('stop finishes on a node that is %s', async (state) => {
    const { cluster, writer } = await startWriter()
    if (state === 'killed') writer.kill()
    else cluster.hub.pause(writer.name)

    await writer.node.stop()
    expect(writer.node.status).toBe('stopped')
  })

  test.for([
    ['stop', 'killed'],
    ['stop', 'suspended'],
    ['drain', 'killed'],
    ['drain', 'suspended'],
  ] as const)('%s resolves if the node is %s during the call', async ([method, state]) => {
    const { cluster, writer } = await startWriter()
    const writeBatch = async (value: string): Promise<void> => {
      for (let number = 0; number < 200; number += 1) {
        void writer.node.set('shared_db', `cidname/${number}`, value)
      }
      await writer.node[method]()
    }
    // Drain once beforehand, because a drain only waits for the ping that the previous drain sent.
    if (method === 'drain') await writeBatch('Ann')

    const call = writeBatch('Bob')
    if (state === 'killed') writer.kill()
    else cluster.hub.pause(writer.name)

    await expect(call).resolves.toBeUndefined()
    await expect(writer.node.stop()).resolves.toBeUndefined()
  })

  test('stop finishes with fake timers', async () => {
    const { writer, reader } = await startWriter()
    vi.useFakeTimers()
    onTestFinished(() => void vi.useRealTimers())

    await writer.node.stop()
    expect(reader.node.get('shared_db', 'site/mode')).toBe('night')
  })
})

describe('a virtual cluster', () => {
  test('waitFor advances time only until the condition holds', async () => {
    const cluster = new VirtualCluster({ seed: 1 })
    const isDue = (): boolean => cluster.clock.now() >= 300

    await cluster.waitFor(isDue)
    await cluster.waitFor(isDue)

    expect(cluster.clock.now()).toBe(300)
  })

  test('waitFor rejects with its limit and its condition', async () => {
    const cluster = new VirtualCluster({ seed: 1 })

    await expect(cluster.waitFor(() => cluster.servers.length > 0, 500)).rejects.toThrow(
      /within 500 ms .*cluster\.servers\.length > 0/,
    )
  })

  test('letRun rejects when a promise is still pending after 10 seconds', async () => {
    const cluster = new VirtualCluster({ seed: 1 })
    const late = new Promise<void>((resolve) => cluster.clock.after(10_001, resolve))

    await expect(cluster.letRun(late)).rejects.toThrow('still pending after 10000 ms')
  })

  test('letRun returns the result of real I/O', async () => {
    const cluster = new VirtualCluster({ seed: 1 })

    expect(await cluster.letRun(sleep(1, 'read'))).toBe('read')
  })
})

describe('an option that is undefined', () => {
  test('leaves a server its name, and its virtual clock, network and identity', async () => {
    const membersWith = async (options: NodeOptions): Promise<unknown> => {
      const cluster = new VirtualCluster({ seed: 1 })
      const [server] = await cluster.add(2, { mdns: false, listen: ['127.0.0.1:0'], ...options })
      await cluster.pass(1000)
      return server.node.members()
    }
    const options = { name: undefined, clock: undefined, network: undefined, identity: undefined }
    expect(await membersWith(options)).toEqual(await membersWith({}))
  })
})
