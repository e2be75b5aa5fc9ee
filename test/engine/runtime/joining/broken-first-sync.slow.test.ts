/** Tests the rules for joining that apply only if a first sync fails. */
import { describe, expect, test } from 'vitest'
import { every } from '../../../../src/engine/basics/clock.ts'
import { failSyncs, interruptSync } from '../../../support/sync-faults.ts'
import { addServers, FaithfulCluster } from '../../../support/virtual-cluster.ts'

const db = 'shared_db'
const channels = [db]

describe('invariant 19: a node whose first sync breaks between the states and the values', () => {
  /** Returns a stopped server that has missed a value, which only a Merkle diff can deliver. */
  async function missValue() {
    const cluster = new FaithfulCluster({ seed: 1 })
    const [office, author, late] = await addServers(cluster, 3, { channels })
    await cluster.pass(5000)
    await late.stop()
    await author.node.set(db, 'site/mode', 'night')
    await cluster.pass(1000)
    await author.stop()
    await cluster.pass(1000)
    return { cluster, office, late }
  }

  test('waits for a short outage, although it has its disk', async () => {
    const { cluster, office, late } = await missValue()
    await late.start()
    interruptSync(late, 2, () => {
      late.network.disconnect(office.node.peer)
      cluster.hub.partition([late.name])
      cluster.clock.after(4000, () => cluster.hub.heal())
    })

    await cluster.waitFor(() => late.node.isReady(), 30_000)
    expect(late.node.get(db, 'site/mode')).toBe('night')
  })

  test('waits for a server that has crashed, if it has no disk', async () => {
    const { cluster, office, late } = await missValue()
    late.disk.clear()
    await late.start()
    interruptSync(late, 2, () => office.kill())
    await cluster.pass(10_000)
    expect(late.node.isReady()).toBe(false)

    await office.start()
    await cluster.waitFor(() => late.node.isReady(), 30_000)
    expect(late.node.get(db, 'site/mode')).toBe('night')
  })
})

describe('a WAN link that fails just after the handshake', () => {
  test('does not let the second server of a branch become ready without the values', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const wanLink = cluster.hub.line(['server2', 'server3'], { roundTripMs: 100, nat: true })
    const [office] = await addServers(cluster, 1, { channels })
    await office.node.set(db, 'site/mode', 'night')
    await cluster.pass(5000)
    const [first] = await addServers(cluster, 1, { channels, peers: ['server1'] })
    await cluster.until(() => first.network.neighbours.size > 0, 10_000, 1)
    wanLink.isOut = true
    cluster.clock.after(30_000, () => (wanLink.isOut = false))

    const [second] = await addServers(cluster, 1, { channels })
    await cluster.waitFor(() => second.node.isReady(), 90_000)
    expect(second.node.get(db, 'site/mode')).toBe('night')
  })

  test('does not leave two new servers waiting for the values of each other', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const wanLink = cluster.hub.line(['server2'], { roundTripMs: 100 })
    await cluster.add(1, { peers: ['server2'] })
    await cluster.add(1, { peers: ['server1'] })
    const { servers } = cluster
    await cluster.until(() => servers.every(({ network }) => network.neighbours.size > 0), 5000, 1)
    wanLink.isOut = true
    await cluster.pass(90_000)
    expect(servers.map(({ node }) => node.internals.readiness.completeness)).toEqual([
      'lacking',
      'lacking',
    ])

    wanLink.isOut = false
    await cluster.waitFor(() => servers.every(({ node }) => node.isReady()), 60_000)
  })
})

test('a node joins although its connections never carry a sync', async () => {
  const cluster = new FaithfulCluster({ seed: 1 })
  cluster.hub.line(['server2'], { roundTripMs: 100, nat: true })
  const [office] = await addServers(cluster, 1)
  await cluster.pass(5000)
  const [branch] = await addServers(cluster, 1, { peers: ['server1'] })
  failSyncs(branch)
  every(cluster.clock, 10_000, () => branch.network.disconnect(office.node.peer))

  await cluster.waitFor(() => branch.node.hasJoined(), 60_000)
})
