/**
 * Tests conflicts between call forwarding changes on two servers. Asterisk 22 reports nothing when
 * a forwarding target changes while its BLF lamp stays on, so the node only finds the change later,
 * by polling. `*73` is the feature code that cancels forwarding.
 */
import { describe, expect, test } from 'vitest'
import type { VirtualCluster } from '../../../src/testing/virtual-cluster.ts'
import { VirtualSite } from '../../support/bridge/virtual-site.ts'
import { toTuple } from '../../support/tuple.ts'
import { FaithfulCluster } from '../../support/virtual-cluster.ts'

/** Starts two servers, on both of which extension 104 forwards to 102. */
async function startPair(): Promise<[VirtualCluster, VirtualSite, VirtualSite]> {
  const cluster = new FaithfulCluster({ seed: 1 })
  const servers = await cluster.add(2, {
    channels: ['device_state', 'mwi', 'shared_db'],
    clusterKey: new Uint8Array(32),
  })
  const sites: VirtualSite[] = []
  for (const server of servers) {
    await server.stop()
    const credentials = { username: 'node', password: 'secret' }
    const site = new VirtualSite(server, { follow: ['forwarding'], credentials }, { version: 22 })
    await site.asterisk.start()
    await site.startNode()
    sites.push(site)
  }
  const [a, b] = toTuple(2, sites)
  await cluster.pass(10_000)
  a.asterisk.setSwitch('forwarding', '104', '102')
  await cluster.pass(11_000)
  return [cluster, a, b]
}

const forwardingTargetsOf = (...sites: VirtualSite[]): (string | undefined)[] =>
  sites.map(({ asterisk }) => asterisk.database.get('CF/104'))

describe('a new forwarding target that the node discovers late', () => {
  test.each([0, 4000, 8000])(
    'loses to a later *73 on the other server, %i ms into the polling interval',
    async (phaseMs) => {
      const [cluster, a, b] = await startPair()
      await cluster.pass(phaseMs)

      b.asterisk.setSwitch('forwarding', '104', '202')
      await cluster.pass(3000)
      a.asterisk.setSwitch('forwarding', '104', '')
      await cluster.pass(20_000)

      expect(forwardingTargetsOf(a, b)).toEqual([undefined, undefined])
    },
  )

  test('loses to a later *73 across a network partition', async () => {
    const [cluster, a, b] = await startPair()
    cluster.hub.partition([a.server.name])

    b.asterisk.setSwitch('forwarding', '104', '202')
    await cluster.pass(3000)
    a.asterisk.setSwitch('forwarding', '104', '')
    await cluster.pass(20_000)
    cluster.hub.heal()
    await cluster.pass(40_000)

    expect(forwardingTargetsOf(a, b)).toEqual([undefined, undefined])
  })

  test('wins over an earlier db del, also if its clock is behind', async () => {
    const [cluster, a, b] = await startPair()
    b.server.clockOffsetMs = -30_000

    await a.node.unset('shared_db', 'CF/104')
    await cluster.pass(12_000)
    b.asterisk.setKey('forwarding', '104', '202')
    await cluster.pass(40_000)

    expect(forwardingTargetsOf(a, b)).toEqual(['202', '202'])
  })

  test.each([100, 20_000])(
    'wins over an earlier *73 across a network partition that heals after %i ms',
    async (healMs) => {
      const [cluster, a, b] = await startPair()
      cluster.hub.partition([a.server.name])

      a.asterisk.setSwitch('forwarding', '104', '')
      await cluster.pass(11_000)
      b.asterisk.setSwitch('forwarding', '104', '202')
      await cluster.pass(healMs)
      cluster.hub.heal()
      await cluster.pass(40_000)

      expect(forwardingTargetsOf(a, b)).toEqual(['202', '202'])
    },
  )
})

describe('a forwarding target that a crash of Asterisk removes from AstDB', () => {
  test('is written again, even if the node stalls before it notices the crash', async () => {
    const [cluster, a, b] = await startPair()
    a.asterisk.setSwitch('forwarding', '105', '202')
    await cluster.pass(100)
    expect(b.asterisk.database.get('CF/105')).toBe('202')

    b.asterisk.kill()
    await cluster.pass(2000)
    cluster.hub.pause(b.server.name)
    await cluster.pass(3500)
    cluster.hub.resume(b.server.name)
    await b.asterisk.start()
    await cluster.pass(20_000)

    expect([a, b].map(({ asterisk }) => asterisk.database.get('CF/105'))).toEqual(['202', '202'])
  })
})
