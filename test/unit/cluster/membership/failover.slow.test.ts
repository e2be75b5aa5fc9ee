/** Tests a branch whose connection has stopped working, although a new one would work at once. */
import { VirtualCluster } from 'lampfield/testing'
import { describe, expect, test, vi } from 'vitest'
import { libraryOf, type Release } from '../../../support/releases.ts'
import { addServers } from '../../../support/virtual-cluster.ts'

const seeds = [1, 2, 3, 4, 5, 6]

async function startSites(seed: number, options: { nat: boolean; officeRelease?: Release }) {
  const cluster = new VirtualCluster({ seed })
  cluster.hub.isFaithful = true
  const line = cluster.hub.line(['server2'], { nat: options.nat })
  line.firewall = options.nat ? 'drop' : 'reject'
  const [office] = await addServers(cluster, 1)
  if (options.officeRelease !== undefined) {
    await office.stop()
    office.release = await libraryOf(options.officeRelease)
    await office.start()
  }
  const [branch] = await addServers(cluster, 1, { peers: ['server1'] })

  const lostLamps: string[] = []
  for (const { node, name } of [office, branch]) {
    await node.set('device_state', name, 'INUSE')
    node.addEventListener('change', ({ detail }) => {
      if (detail.after === undefined) lostLamps.push(detail.key)
    })
  }
  await cluster.pass(15_000 + 2000 * cluster.random())

  async function expectExchangeWithin(ms: number) {
    for (const { node, name } of [office, branch]) await node.set('device_state', name, 'RINGING')
    await cluster.pass(ms)
    expect(office.node.get('device_state', branch.name)).toBe('RINGING')
    expect(branch.node.get('device_state', office.name)).toBe('RINGING')
    await cluster.pass(20_000)
    expect(lostLamps).toEqual([])
  }
  return { cluster, line, office, branch, expectExchangeWithin }
}

describe('a branch', () => {
  test.for(seeds)('recovers from an outage that ends its connection (seed %i)', async (seed) => {
    const { cluster, line, expectExchangeWithin } = await startSites(seed, { nat: true })
    line.isOut = true
    await cluster.pass(5000)
    line.forgotten = { at: cluster.clock.now(), resets: 'up' }
    line.isOut = false
    await expectExchangeWithin(4000)
  })

  test.for(seeds)('replaces a connection that its router drops (seed %i)', async (seed) => {
    const { cluster, line, expectExchangeWithin } = await startSites(seed, { nat: true })
    line.forgotten = { at: cluster.clock.now() }
    await expectExchangeWithin(5000)
  })

  test.for(seeds)('that rejects dials has not crashed if it reconnects (seed %i)', async (seed) => {
    const { cluster, line, expectExchangeWithin } = await startSites(seed, { nat: false })
    line.forgotten = { at: cluster.clock.now(), resets: 'up' }
    await expectExchangeWithin(4000)
  })

  test('keeps its connection with a frozen head office', async () => {
    const { cluster, office, branch, expectExchangeWithin } = await startSites(1, { nat: true })
    const disconnect = vi.spyOn(branch.network, 'disconnect')
    cluster.hub.pause(office.name)
    await cluster.pass(8000)
    cluster.hub.resume(office.name)
    await expectExchangeWithin(500)
    expect(disconnect).not.toHaveBeenCalled()
  })

  test('keeps its lamps if a proxy hangs up in place of a frozen head office', async () => {
    const { cluster, office, branch, expectExchangeWithin } = await startSites(1, { nat: false })
    vi.spyOn(branch.network, 'isServing').mockResolvedValue(true)
    cluster.hub.pause(office.name)
    await cluster.pass(4000)
    expect(branch.network.neighbours.size).toBe(0)
    cluster.hub.resume(office.name)
    await expectExchangeWithin(4000)
  })

  test('waits until a head office of release 1.2 gives up the old connection too', async () => {
    const sites = await startSites(1, { nat: true, officeRelease: '1.2' })
    const { cluster, line, branch, expectExchangeWithin } = sites
    const disconnect = vi.spyOn(branch.network, 'disconnect')
    line.forgotten = { at: cluster.clock.now() }
    await cluster.pass(10_000)
    expect(disconnect).not.toHaveBeenCalled()
    await expectExchangeWithin(5000)
  })
})
