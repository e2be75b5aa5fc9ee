/** Tests how the states of a returning node spread while it has only its first connection on a LAN. */
import type { VirtualServer } from 'lampfield/testing'
import { describe, expect, test } from 'vitest'
import { sizeAtLevel } from '../../support/level.ts'
import { FaithfulCluster } from '../../support/virtual-cluster.ts'
import { waitUntil, waitUntilAllAlive } from '../../support/virtual-wait.ts'

const options = { channels: ['device_state', 'shared_db'] } as const

const showsLamp = ({ node }: VirtualServer): boolean =>
  node.get('device_state', 'PJSIP/101') === 'INUSE'

async function startLan(seed: number) {
  const cluster = new FaithfulCluster({ seed })
  const [first, relay] = await cluster.add(2, options)
  const others = await cluster.add(sizeAtLevel({ gate: 3, full: 10 }), options)
  await waitUntilAllAlive(cluster)
  await cluster.pass(5000)

  /** Lets a server reach only the relay. Returns who lacks its lamp 50 ms after that connection. */
  async function connectToRelay({ name, node }: VirtualServer): Promise<string[]> {
    cluster.hub.heal()
    for (const other of cluster.servers) {
      if (other !== relay && other.name !== name) cluster.hub.cut(name, other.name)
    }
    await waitUntil(cluster, () => relay.network.neighbours.has(node.peer), 10_000, 1)
    await cluster.pass(50)
    return others.filter((server) => !showsLamp(server)).map((server) => server.name)
  }
  return { cluster, first, others, connectToRelay }
}

describe.for([1, 2])('within 50 ms of its first connection (seed %i)', (seed) => {
  test('a node that returns shows a change of its outage on all servers', async () => {
    const { cluster, first, connectToRelay } = await startLan(seed)
    cluster.hub.partition([first.name])
    await cluster.pass(8000)
    await first.node.set('device_state', 'PJSIP/101', 'INUSE')

    expect(await connectToRelay(first)).toEqual([])
  })

  test('a node that returns shows an unchanged lamp on all servers', async () => {
    const { cluster, first, connectToRelay } = await startLan(seed)
    await first.node.set('device_state', 'PJSIP/101', 'INUSE')
    await cluster.pass(100)
    cluster.hub.partition([first.name])
    await cluster.pass(8000)

    expect(await connectToRelay(first)).toEqual([])
  })
})

test('a node that returns does not spread a value that was overwritten during its outage', async () => {
  const { cluster, first, others, connectToRelay } = await startLan(1)
  const [overwriter, ...observers] = others
  cluster.hub.partition([first.name, overwriter!.name])
  await cluster.pass(8000)
  await first.node.set('shared_db', 'office/mode', 'night')
  await cluster.pass(100)
  await overwriter!.node.set('shared_db', 'office/mode', 'day')
  await cluster.pass(100)
  overwriter!.kill()
  await cluster.pass(8000)

  const shown = new Set<unknown>()
  for (const { node } of observers) {
    node.addEventListener('change', ({ detail }) => shown.add(detail.after))
  }
  others.shift()
  await connectToRelay(first)
  await cluster.pass(10_000)

  expect([...shown]).toEqual(['day'])
})
