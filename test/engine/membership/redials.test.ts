/** Checks that only a node behind a balancer pays for the search of other replicas. */
import { expect, test, vi } from 'vitest'
import { addServers, FaithfulCluster } from '../../support/virtual-cluster.ts'

test('servers with ordinary peers dial none of them again, even behind NAT', async () => {
  const cluster = new FaithfulCluster({ seed: 1 })
  const router = cluster.hub.line(['server1', 'server2'], { nat: true })
  router.forwardsTo = 'server1'
  cluster.hub.line(['server3'], { nat: true })
  const office = await addServers(cluster, 2, { peers: ['server1', 'server2'] })
  const [branch] = await addServers(cluster, 1, { peers: [router.publicIp] })
  const spies = [...office, branch].map(({ network }) => vi.spyOn(network, 'redial'))

  await cluster.pass(60_000)
  expect(branch.node.stats()['members_alive']).toBe(3)
  for (const spy of spies) expect(spy).not.toHaveBeenCalled()
})
