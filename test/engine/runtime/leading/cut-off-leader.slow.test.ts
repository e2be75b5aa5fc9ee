/** Checks that a leader with a quorum notices its isolation, although it pings only two neighbours. */
import type { VirtualServer } from 'lampfield/testing'
import { describe, expect, test } from 'vitest'
import { roundsAtLevel } from '../../../support/level.ts'
import { FaithfulCluster } from '../../../support/virtual-cluster.ts'
import { waitUntil } from '../../../support/virtual-wait.ts'

const servers = 16
const seeds = Array.from({ length: roundsAtLevel(10) }, (_, index) => index + 1)

const isLeading = ({ node }: VirtualServer): boolean =>
  node.leader('device_state', { servers })?.status === 'self'

async function startServers(seed: number) {
  const cluster = new FaithfulCluster({ seed })
  const all = await cluster.add(servers)
  await cluster.pass(10_000 + 400 * (seed - 1))
  const leader = all.find(isLeading)!
  return { cluster, leader, others: all.filter((server) => server !== leader) }
}

describe.for(seeds)('a leader of sixteen whose cable is pulled, with seed %i,', (seed) => {
  test('steps down before another server leads', async () => {
    const { cluster, leader, others } = await startServers(seed)

    cluster.hub.partition([leader.name])
    await waitUntil(cluster, () => others.some(isLeading), 5000, 50)

    expect(isLeading(leader)).toBe(false)
  })

  test('also does so just after another server has lost power', async () => {
    const { cluster, leader, others } = await startServers(seed)
    // The leader pings its successor on the ring, and so notices that failure itself.
    const ring = others.toSorted((a, b) => (a.node.peer < b.node.peer ? -1 : 1))
    const failed = ring.find(({ node }) => node.peer > leader.node.peer) ?? ring[0]!
    failed.kill({ power: true })
    await cluster.pass(2000)

    cluster.hub.partition([leader.name])
    await waitUntil(
      cluster,
      () => others.some((each) => each !== failed && isLeading(each)),
      5000,
      50,
    )

    expect(isLeading(leader)).toBe(false)
  })
})

test('a leader keeps its quorum when other servers return from short outages', async () => {
  const { cluster, leader, others } = await startServers(1)
  const lapses: string[] = []
  leader.node.addEventListener('member', ({ detail }) => {
    if (!isLeading(leader)) lapses.push(`${detail.name} is ${detail.to}`)
  })

  // After such an outage, the server suspects all others, and its connections recover one by one.
  for (const [index, outageMs] of [2500, 2700, 2900, 3100].entries()) {
    cluster.hub.partition([others[index]!.name])
    await cluster.pass(outageMs)
    cluster.hub.heal()
    await cluster.pass(4000)
  }

  expect(lapses).toEqual([])
})

test('a returning server accuses nobody for the connections that ended in its outage', async () => {
  const { cluster, leader, others } = await startServers(1)
  const suspected: string[] = []
  let returning = ''
  leader.node.addEventListener('member', ({ detail: { name, to } }) => {
    if (name !== returning && to === 'suspect') suspected.push(`${name} after ${returning}`)
  })

  // The others have closed their connections by then, but their older bytes arrive first.
  for (const [index, { name }] of others.entries()) {
    returning = name
    cluster.hub.partition([name])
    await cluster.pass(2800 + 50 * index)
    cluster.hub.heal()
    await cluster.pass(5000)
  }

  expect(suspected).toEqual([])
})
