/** Runs the history of the limit for far relays, and the histories that differ in one condition. */
import { describe, expect, test } from 'vitest'
import { VirtualServer } from '../../../src/testing/virtual-cluster.ts'
import { addServers, FaithfulCluster } from '../../support/virtual-cluster.ts'
import { waitUntilAllAlive } from '../../support/virtual-wait.ts'
import { FarRelayLimit } from './far-relays.ts'

const [north, south, relay, spare] = ['server1', 'server2', 'server3', 'server4'] as const

interface Variant {
  /** The directions in which a firewall blocks new connections between north and south. */
  readonly firewall?: 'both' | 'one-way' | 'none'
  /** Where a temporary node runs before the outage. */
  readonly thirdNode?: 'near both' | 'near north' | 'far' | 'none'
  readonly relayRoundTripMs?: number
  /** Whether the spare server can relay too. Otherwise it reaches only the relay. */
  readonly secondRelay?: 'near' | 'far'
  readonly failingLink?: 'relay' | 'spare'
}

/**
 * North and south share a LAN, and communicate through a relay whose link fails for 8 seconds.
 * Returns the lamps that went off, and those that the rule excuses, as `<owner> on <viewer>`.
 */
async function runOutage({
  firewall = 'both',
  thirdNode = 'near both',
  relayRoundTripMs = 40,
  secondRelay,
  failingLink = 'relay',
}: Variant) {
  const cluster = new FaithfulCluster({ seed: 1 })
  const { hub, servers } = cluster
  const limit = new FarRelayLimit(hub)
  const separate = (a: string, b: string): void => {
    hub.firewall(a, b)
    hub.firewall(b, a)
  }

  const links = {
    relay: hub.line([relay], { roundTripMs: relayRoundTripMs }),
    spare: hub.line([spare], { roundTripMs: secondRelay === 'near' ? 2 : 40 }),
  }
  if (firewall === 'both') separate(north, south)
  if (firewall === 'one-way') hub.firewall(north, south)
  if (secondRelay === undefined) for (const host of [north, south]) separate(host, spare)
  if (thirdNode === 'near north') separate('pod', south)
  if (thirdNode === 'far') hub.line(['pod'], { roundTripMs: 40 })

  await addServers(cluster, 4, { peers: [relay] })
  for (const { node, name } of servers) void node.set('device_state', name, 'INUSE')
  await waitUntilAllAlive(cluster)
  await cluster.pass(5000)

  if (thirdNode !== 'none') {
    const pod = new VirtualServer(cluster, 'pod', { peers: [north, south], storage: undefined })
    await pod.start()
    await cluster.pass(5000)
    limit.recordConnections(pod, servers)
    await pod.stop()
  }
  await cluster.pass(20_000)

  const lost: string[] = []
  for (const { node, name } of servers) {
    node.addEventListener('change', ({ detail: { key, after } }) => {
      if (after === undefined) lost.push(`${key} on ${name}`)
    })
  }
  const wanLink = links[failingLink]
  wanLink.isOut = true
  await cluster.pass(8000)
  wanLink.isOut = false
  await cluster.pass(10_000)

  const hosts = servers.map(({ name }) => name)
  const excused = hosts.flatMap((owner) =>
    hosts
      .filter((viewer) => limit.excuses(viewer, owner, { wanLink, hosts }))
      .map((viewer) => `${owner} on ${viewer}`),
  )
  return { lost, excused }
}

describe('the limit for near servers with a far relay', () => {
  test('excuses a blink between the two servers, and no other', async () => {
    const { lost, excused } = await runOutage({})
    expect(excused).toEqual([`${north} on ${south}`, `${south} on ${north}`])
    expect(lost).not.toEqual([])
    expect(excused).toEqual(expect.arrayContaining(lost))
  })

  test.for<[string, Variant]>([
    ['there was no third node', { thirdNode: 'none' }],
    ['the third node was far', { thirdNode: 'far' }],
    ['the third node reached only one of the servers', { thirdNode: 'near north' }],
    ['there is no firewall', { firewall: 'none' }],
    ['the firewall blocks only one direction', { firewall: 'one-way' }],
    ['there is a near relay too', { secondRelay: 'near' }],
    ['there is a second far relay', { secondRelay: 'far' }],
    ['another link fails', { failingLink: 'spare' }],
  ])('excuses nothing, and no lamp blinks, if %s', async ([, variant]) => {
    expect(await runOutage(variant)).toEqual({ lost: [], excused: [] })
  })

  // The manual does not promise that lamps survive the outage of a near link.
  test('excuses nothing if the relay is near', async () => {
    expect((await runOutage({ relayRoundTripMs: 2 })).excused).toEqual([])
  })
})
