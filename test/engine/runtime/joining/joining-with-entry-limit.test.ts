import { describe, expect, test } from 'vitest'
import { addServers, FaithfulCluster } from '../../../support/virtual-cluster.ts'

const channels = ['shared_db'] as const

describe('a new server in a branch', () => {
  test('waits for the values of the head office, although the server that fetches them ignores its feed', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const [office] = await addServers(cluster, 1, { channels })
    for (let number = 0; number < 1000; number += 1) {
      await office.node.set('shared_db', `desk/${number}`, 'taken')
    }
    await cluster.pass(5000)

    cluster.hub.line(['server2', 'server3'], { roundTripMs: 600, kbitPerSecond: 128, nat: true })
    await cluster.add(1, { channels, peers: ['server1'], entriesMax: 100 })
    const [other] = await addServers(cluster, 1, { channels })
    await cluster.waitFor(() => other.node.hasJoined(), 60_000)

    expect(other.node.snapshot('shared_db').size).toBe(1000)
  })
})
