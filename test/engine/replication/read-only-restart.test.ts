import type { VirtualServer } from 'lampfield/testing'
import { describe, expect, test } from 'vitest'
import { startVirtualCluster } from '../../support/virtual-cluster.ts'

const options = { channels: ['device_state', 'shared_db'] } as const

async function restart(server: VirtualServer, { publish }: { publish: boolean }): Promise<void> {
  await server.stop()
  const channels = options.channels.map((channel) => ({ channel, publish, subscribe: true }))
  Object.assign(server.options, { channels })
  await server.start()
}

describe('a node that restarts with publish: false', () => {
  test('reads the lasting values that it wrote, but not its other entries', async () => {
    const [, server] = await startVirtualCluster(1, options)
    await server.node.set('shared_db', 'desk/1', 'Ann')
    await server.node.set('device_state', 'Custom:door', 'INUSE')

    await restart(server, { publish: false })

    expect(server.node.get('shared_db', 'desk/1')).toBe('Ann')
    expect(server.node.get('device_state', 'Custom:door')).toBeUndefined()
  })

  test('does not read a value that was bound to the crashed incarnation', async () => {
    const [, server] = await startVirtualCluster(1, options)
    await server.node.set('shared_db', 'lock/1', 'Ann', { signal: new AbortController().signal })
    server.kill()

    await restart(server, { publish: false })

    expect(server.node.get('shared_db', 'lock/1')).toBeUndefined()
  })

  test('expires its own value on time', async () => {
    const [cluster, server] = await startVirtualCluster(1, options)
    await server.node.set('shared_db', 'visitor/1', 'lobby', { ttlMs: 10_000 })
    await cluster.pass(5000)

    await restart(server, { publish: false })

    expect(server.node.get('shared_db', 'visitor/1')).toBe('lobby')
    await cluster.pass(5000)
    expect(server.node.get('shared_db', 'visitor/1')).toBeUndefined()
  })

  test('passes on the writes and deletions that another server has missed', async () => {
    const [cluster, server, other] = await startVirtualCluster(2, options)
    await other.node.set('shared_db', 'desk/1', 'Ann')
    await other.stop()
    await server.node.unset('shared_db', 'desk/1')
    await server.node.set('shared_db', 'desk/2', 'Bob')

    await restart(server, { publish: false })
    await other.start()
    await cluster.pass(5000)

    for (const { node } of [server, other]) {
      expect(node.list('shared_db')).toEqual([{ key: 'desk/2', value: 'Bob' }])
    }
  })

  test('does not bring back a value that another server has deleted since', async () => {
    const [cluster, server, other] = await startVirtualCluster(2, options)
    await server.node.set('shared_db', 'desk/1', 'Ann')
    await restart(server, { publish: false })
    await other.node.unset('shared_db', 'desk/1')
    await cluster.pass(5000)
    await other.stop()

    for (const publish of [false, true]) {
      await restart(server, { publish })
      expect(server.node.list('shared_db')).toEqual([])
    }
  })
})
