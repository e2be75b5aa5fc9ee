/**
 * Tests rolling updates as done with containers: each server in turn is replaced by a new one with
 * an empty disk and a new entity ID.
 */
import type { VirtualServer } from 'lampfield/testing'
import { describe, expect, test } from 'vitest'
import { isFullLevel } from '../../support/level.ts'
import { addServers, FaithfulCluster } from '../../support/virtual-cluster.ts'
import { waitUntilAllAlive, waitUntil } from '../../support/virtual-wait.ts'

const options = { latestDevices: ['Custom:night'] }
const memberStatusesOn = ({ node }: VirtualServer): string[] =>
  [...new Set(node.members().map(({ status }) => status))].sort()

const areAllConnected = (servers: readonly VirtualServer[]): boolean =>
  servers.every(({ network }) =>
    servers.every(
      (other) => other.network === network || network.neighbours.has(other.network.peer),
    ),
  )

/**
 * Returns a set that collects the peer IDs of the servers that a stopping server does not wait for:
 * those that are not its neighbours yet, and those that it loses before its goodbye.
 */
function collectUnreached(leaving: VirtualServer, others: readonly VirtualServer[]) {
  const { name, network } = leaving
  const unreached = new Set(
    others.map(({ node }) => node.peer).filter((peer) => !network.neighbours.has(peer)),
  )
  const hasSaidGoodbye = (): boolean =>
    others.some(({ node }) => node.members().some((m) => m.name === name && m.status === 'left'))

  const handlers = network.handlers!
  network.handlers = {
    ...handlers,
    onDisconnect(peer, host, cause) {
      if (!hasSaidGoodbye()) unreached.add(peer)
      handlers.onDisconnect(peer, host, cause)
    },
  }
  return unreached
}

const seedCount = isFullLevel ? 50 : 1
const cases = [
  { count: 1, seed: 1 },
  ...Array.from({ length: seedCount }, (_, index) => ({ count: 3, seed: index + 1 })),
]

describe('a rolling update without persistent disks', () => {
  test.each(cases)(
    'loses no value in 30 rounds over $count servers on a lossy network (seed $seed)',
    async ({ count, seed }) => {
      const cluster = new FaithfulCluster({ seed })
      const servers = await cluster.add(count, options)
      await waitUntilAllAlive(cluster)
      await servers[0]!.node.set('device_state', 'Custom:night', 'INUSE')
      for (let step = 1; step <= 30 * count; step += 1) {
        // The loss in the last step may have closed a connection.
        await waitUntil(cluster, () => areAllConnected(servers), 30_000, 5)
        const [old, [replacement]] = [servers.shift()!, await cluster.add(1, options)]
        servers.push(replacement)
        await waitUntil(cluster, () => replacement.node.hasJoined(), 30_000, 5)
        expect(replacement.node.get('device_state', 'Custom:night'), `step ${step}`).toBe('INUSE')
        const unreached = collectUnreached(old, servers)
        cluster.hub.loss = 0.3
        await old.node.set('mwi', '100@default', { newMessages: step, oldMessages: 0 })
        await old.stop({ handOverMs: 5000 })
        cluster.hub.loss = 0
        const messagesOn = ({ node }: VirtualServer) => node.get('mwi', '100@default')?.newMessages
        for (const server of servers.filter(({ node }) => !unreached.has(node.peer))) {
          expect(messagesOn(server), `step ${step}`).toBe(step)
        }
        // A node can join before it is connected to all, and the loss closes a connection in about
        // one stop in 400. The others then pass the value on.
        await waitUntil(cluster, () => servers.every((each) => messagesOn(each) === step), 2000, 5)
      }
      await cluster.pass(10_000)
      for (const { node } of servers) expect((await cluster.letRun(node.check())).agreed).toBe(true)
    },
  )
})

describe('a server that leaves', () => {
  test('is listed as left by a server that missed its goodbye', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const [leaving, witness, absent] = await addServers(cluster, 3)
    await waitUntilAllAlive(cluster)
    cluster.hub.partition([leaving.name, witness.name], [absent.name])
    await waitUntil(cluster, () => memberStatusesOn(absent).join() === 'dead,self', 30_000, 100)
    await leaving.stop()
    cluster.hub.heal()
    await cluster.pass(40_000)
    expect(memberStatusesOn(absent)).toEqual(['alive', 'left', 'self'])
  })

  test('waits no longer than handOverMs for a silent neighbour', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const [leaving, silent, witness] = await addServers(cluster, 3)
    await waitUntilAllAlive(cluster)
    silent.kill({ power: true })
    void leaving.node.stop({ handOverMs: 500 })
    const hasSaidGoodbye = (): boolean => memberStatusesOn(witness).includes('left')
    expect(await cluster.until(hasSaidGoodbye, 600)).toBeGreaterThanOrEqual(500)

    // The goodbye to an unresponsive server has its own time limit.
    await waitUntil(cluster, () => leaving.node.status === 'stopped', 5000)
  })
})
