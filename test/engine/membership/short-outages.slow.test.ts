/** Tests a server of a large LAN whose outage is shorter than the interval between heartbeats. */
import { describe, expect, test } from 'vitest'
import { FaithfulCluster } from '../../support/virtual-cluster.ts'
import { waitUntilAllNear } from '../../support/virtual-wait.ts'

const count = 36

describe('a server that returns from a short outage', () => {
  test('shows the lamps of all live servers after its first sync, and no others', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const [returning, , failed] = await cluster.add(3)
    const others = await cluster.add(count - 3)
    await waitUntilAllNear(cluster)
    for (const { name, node } of cluster.servers) {
      await node.set('device_state', name, 'INUSE')
      await cluster.pass(100)
    }
    const lamps = () => returning.node.list('device_state').map(({ key }) => key)

    // The firewall stands for handshakes that take their time.
    for (const { name } of others) {
      cluster.hub.firewall(name, returning.name)
      cluster.hub.firewall(returning.name, name)
    }
    cluster.hub.partition([returning.name])
    failed.kill({ power: true })
    await cluster.pass(3500)
    cluster.hub.heal()

    const { neighbours } = returning.network
    await cluster.until(() => neighbours.size === 0, 3000, 10)
    await cluster.until(() => neighbours.size > 0, 3000, 10)
    await cluster.pass(200)
    expect(lamps()).toHaveLength(count - 1)
    expect(lamps()).not.toContain(failed.name)
  })
})
