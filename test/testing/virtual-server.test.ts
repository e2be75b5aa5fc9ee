import { VirtualCluster } from 'lampfield/testing'
import { describe, expect, expectTypeOf, test } from 'vitest'

describe('a virtual server', () => {
  test('comes in a tuple, unless the count is large or unknown', async () => {
    const cluster = new VirtualCluster({ seed: 1 })
    const pair = await cluster.add(2)

    expect(pair).toHaveLength(2)
    expectTypeOf(pair.length).toEqualTypeOf<2>()
    expectTypeOf(cluster.add<5000>).returns.resolves.toEqualTypeOf(cluster.servers)
    expectTypeOf(cluster.add<number>).returns.resolves.toEqualTypeOf(cluster.servers)
  })

  test('starts again with other options on the same disk, and keeps them', async () => {
    const [server] = await new VirtualCluster({ seed: 1 }).add(1, { channels: ['shared_db'] })
    await server.node.set('shared_db', 'desk/104', '5001')

    await server.stop()
    await server.start({ channels: ['shared_db', 'mwi'] })
    await server.stop()
    await server.start()

    expect(server.node.channels().map(({ channel }) => channel)).toEqual(['shared_db', 'mwi'])
    expect(server.node.get('shared_db', 'desk/104')).toBe('5001')
  })

  test('takes the task of lead with it when it is killed', async () => {
    const cluster = new VirtualCluster({ seed: 1 })
    const [server] = await cluster.add(1)
    const events: string[] = []
    const task = (leading: AbortSignal): Promise<void> => {
      events.push('started')
      leading.addEventListener('abort', () => events.push('aborted'))
      return new Promise(() => {})
    }
    void server.node.lead('device_state', {}, task).finally(() => events.push('settled'))
    await cluster.waitFor(() => events.length > 0)

    server.kill()
    await cluster.pass(1000)

    expect(events).toEqual(['started', 'aborted'])
  })
})

test('a virtual cluster without options has the seed 1', () => {
  expect(new VirtualCluster().random()).toBe(new VirtualCluster({ seed: 1 }).random())
})
