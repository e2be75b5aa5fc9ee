/** Checks that common slips throw, instead of letting a user's test pass without its fault. */
import { VirtualCluster, type VirtualLan } from 'lampfield/testing'
import { describe, expect, test } from 'vitest'
import { addServers } from '../support/virtual-cluster.ts'

const methods: Record<string, (hub: VirtualLan, name: any) => unknown> = {
  cut: (hub, name) => hub.cut('server2', name),
  isCut: (hub, name) => hub.isCut(name, 'server2'),
  partition: (hub, name) => hub.partition([name]),
  firewall: (hub, name) => hub.firewall('server2', name),
  pause: (hub, name) => hub.pause(name),
  resume: (hub, name) => hub.resume(name),
  line: (hub, name) => hub.line([name]),
}

describe('the hub', () => {
  test.each(Object.keys(methods))(
    'refuses a server object and a node name in %s',
    async (method) => {
      const cluster = new VirtualCluster({ seed: 1 })
      const [server] = await addServers(cluster, 1, { name: 'web1' })
      await cluster.add(1, { peers: ['web1'] })

      expect(() => methods[method]!(cluster.hub, server)).toThrow('such as server.name')
      expect(() => methods[method]!(cluster.hub, 'web1')).toThrow("its server, 'server1'")
      expect(() => methods[method]!(cluster.hub, 'server1')).not.toThrow()
    },
  )

  test('refuses a node name that was used before the node was added', async () => {
    const cluster = new VirtualCluster({ seed: 1 })
    cluster.hub.line(['branch'])

    await expect(cluster.add(1, { name: 'branch' })).rejects.toThrow("its server, 'server1'")
  })

  test('refuses a single name as the hosts of a line', () => {
    const { hub } = new VirtualCluster({ seed: 1 })

    expect(() => hub.line('server1' as never)).toThrow("such as ['server1']")
  })

  test('applies a fault to a server that is added later', async () => {
    const cluster = new VirtualCluster({ seed: 1 })
    const [a] = await addServers(cluster, 1)
    cluster.hub.cut('server1', 'server2')

    await cluster.add(2)
    await cluster.pass(1000)

    const neighbours = a.node
      .members()
      .filter(({ status, connected }) => connected && status !== 'self')
    expect(neighbours.map(({ name }) => name)).toEqual(['server3'])
  })

  test.each([5, -0.1, Number.NaN])('refuses a loss of %d', (loss) => {
    const { hub } = new VirtualCluster({ seed: 1 })

    expect(() => (hub.loss = loss)).toThrow('write 0.05 for 5 %')
  })
})

test.each(['waitFor', 'until'] as const)('%s refuses an async condition', async (method) => {
  const cluster = new VirtualCluster({ seed: 1 })

  await expect(cluster[method]((async () => false) as never, 500)).rejects.toThrow('remove async')
})
