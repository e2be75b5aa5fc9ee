/** Counts the gossip messages that the nodes of a large LAN forward. */
import type { VirtualServer } from 'lampfield/testing'
import { describe, expect, test, vi } from 'vitest'
import { addServers, FaithfulCluster } from '../../support/virtual-cluster.ts'
import { waitUntil } from '../../support/virtual-wait.ts'

const lampOf = ({ name }: VirtualServer): string => `PJSIP/${name}`

const shows = ({ node }: VirtualServer, owner: VirtualServer, state: string | undefined): boolean =>
  node.get('device_state', lampOf(owner)) === state

async function startLan(count: number, seed = 1) {
  const cluster = new FaithfulCluster({ seed })
  const servers = await cluster.add(count)
  for (const server of servers) await server.node.set('device_state', lampOf(server), 'INUSE')
  await cluster.pass(8000)
  return { cluster, servers }
}

/** Starts counting, and returns a function for the most messages that any server has forwarded. */
function countForwarded(servers: readonly VirtualServer[]): () => number {
  const spies = servers.map(({ network }) => vi.spyOn(network.handlers!, 'onMessage'))
  return () =>
    Math.max(...spies.map(({ mock }) => mock.results.filter(({ value }) => value === true).length))
}

describe('a crash', () => {
  test.for([14, 21])('makes each of %i nodes forward at most three accusations', async (count) => {
    const { cluster, servers } = await startLan(count)
    const [crashing, ...others] = servers
    const mostForwarded = countForwarded(others)

    crashing!.kill()
    await cluster.pass(200)
    expect(others.every((server) => shows(server, crashing!, undefined))).toBe(true)
    await cluster.pass(5000)

    expect(mostForwarded()).toBeGreaterThan(0)
    expect(mostForwarded()).toBeLessThanOrEqual(3)
  })

  test('does not stop the refutation of a server that accuses too', async () => {
    const { cluster, servers } = await startLan(24)
    const ring = servers.toSorted((a, b) => (a.node.peer < b.node.peer ? -1 : 1))
    const [first, crashing, second] = [ring[0]!, ring[5]!, ring[10]!]
    const dropped = new Set<string>()
    for (const { node } of servers) {
      node.addEventListener('change', ({ detail }) => {
        if (detail.after === undefined) dropped.add(detail.key)
      })
    }

    // One end of the failed path has been quiet for longer, so the other end accuses it first.
    await second.node.set('device_state', lampOf(second), 'BUSY')
    await cluster.pass(2200)
    await first.node.set('device_state', lampOf(first), 'BUSY')
    await cluster.pass(5)
    cluster.hub.cut(first.name, second.name)
    const pings = vi.spyOn(first.network, 'greet')
    await waitUntil(cluster, () => pings.mock.calls.flat().includes(second.node.peer), 10_000, 10)
    await cluster.pass(100)
    crashing.kill()
    await cluster.pass(5000)

    expect([...dropped]).toEqual([lampOf(crashing)])
  })
})

describe('while a server is away for a planned restart', () => {
  test('no change is forwarded if all others are connected', async () => {
    const { cluster, servers } = await startLan(21)
    const [away, ...others] = servers
    await away!.stop({ returnMs: 60_000 })
    await cluster.pass(500)
    const mostForwarded = countForwarded(others)

    for (const server of others) await server.node.set('device_state', lampOf(server), 'BUSY')
    await cluster.pass(5000)

    expect(others.every((viewer) => others.every((each) => shows(viewer, each, 'BUSY')))).toBe(true)
    expect(mostForwarded()).toBe(0)
  })

  test('each change reaches a server behind a relay at once, also during the return', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    cluster.hub.line(['server4'], { roundTripMs: 20, nat: true })
    for (const name of ['server2', 'server3']) cluster.hub.firewall('server4', name)
    const [relay, writer, away] = await addServers(cluster, 3)
    const [branch] = await addServers(cluster, 1, { peers: [relay.name] })
    await cluster.pass(8000)
    async function makeChanges(): Promise<void> {
      for (let change = 0; change < 40; change += 1) {
        const state = change % 2 === 0 ? 'BUSY' : 'INUSE'
        await writer.node.set('device_state', lampOf(writer), state)
        await cluster.pass(100)
        expect(shows(branch, writer, state), `change ${change}`).toBe(true)
      }
    }

    await away.stop({ returnMs: 60_000 })
    await makeChanges()
    await away.start()
    await makeChanges()
  })
})
