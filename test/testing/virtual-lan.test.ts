/** Checks what users' tests can rely on in the default network of a virtual cluster. */
import { VirtualCluster } from 'lampfield/testing'
import { describe, expect, test, vi } from 'vitest'
import { addServers, startClusterWithShortcuts } from '../support/virtual-cluster.ts'

describe('a partition of a LAN', () => {
  test('closes its connections within four seconds, whatever the nodes do', async () => {
    const [cluster, a] = await startClusterWithShortcuts(2)
    vi.spyOn(a.network, 'disconnect').mockImplementation(() => {})

    cluster.hub.partition(['server1'])

    await cluster.waitFor(() => a.network.neighbours.size === 0, 4000)
  })

  test.for([1000, 10_000, 100_000])('of %i ms is over within a second of heal()', async (ms) => {
    const [cluster, a, b] = await startClusterWithShortcuts(2)
    cluster.hub.partition(['server1'])
    await a.node.set('device_state', 'PJSIP/alice', 'INUSE')
    await cluster.pass(ms)

    cluster.hub.heal()

    await cluster.waitFor(() => b.node.get('device_state', 'PJSIP/alice') === 'INUSE', 1000)
  })

  test('that is short does not reorder messages', async () => {
    const [cluster, a, b] = await startClusterWithShortcuts(2)
    await cluster.pass(3000)
    const publish = vi.spyOn(a.network, 'publish')
    const onMessage = vi.spyOn(b.network.handlers!, 'onMessage')

    cluster.hub.partition(['server1'])
    await a.node.set('device_state', 'PJSIP/alice', 'RINGING')
    await cluster.pass(50)
    cluster.hub.heal()
    await a.node.set('device_state', 'PJSIP/alice', 'INUSE')
    await cluster.waitFor(() => b.node.get('device_state', 'PJSIP/alice') === 'INUSE')

    expect(onMessage.mock.calls.map(([data]) => data)).toEqual(publish.mock.calls.flat())
  })
})

describe('the loss of TCP packets', () => {
  async function startPair(roundTripMs?: number) {
    const cluster = new VirtualCluster({ seed: 1 })
    if (roundTripMs !== undefined) cluster.hub.line(['server2'], { roundTripMs })
    const [a] = await cluster.add(1)
    const [b] = await cluster.add(1, { peers: ['server1'] })
    await cluster.pass(5000)
    return { cluster, a, b }
  }

  test.for([
    ['a LAN', undefined],
    ['a WAN link', 40],
  ] as const)('on %s delays messages, but drops and reorders none', async ([, roundTripMs]) => {
    const { cluster, a, b } = await startPair(roundTripMs)
    const publish = vi.spyOn(a.network, 'publish')
    const onMessage = vi.spyOn(b.network.handlers!, 'onMessage')
    cluster.hub.tcpLoss = 0.2

    const delaysMs: number[] = []
    for (let index = 0; index < 30; index += 1) {
      await a.node.set('device_state', `PJSIP/${index}`, 'INUSE')
      const hasArrived = (): boolean => b.node.get('device_state', `PJSIP/${index}`) === 'INUSE'
      delaysMs.push((await cluster.until(hasArrived, 10_000))!)
    }

    expect(Math.max(...delaysMs)).toBeGreaterThan(200)
    const received = onMessage.mock.calls.map(([data]) => data)
    const sent = publish.mock.calls.flat()
    expect(received.filter((data) => sent.includes(data))).toEqual(sent)
  })

  test('is repaired before the timeout if a later packet gets through', async () => {
    const { cluster, a, b } = await startPair()
    cluster.hub.tcpLoss = 1
    await a.node.set('device_state', 'PJSIP/alice', 'INUSE')
    await cluster.pass(50)
    expect(b.node.get('device_state', 'PJSIP/alice')).toBeUndefined()

    cluster.hub.tcpLoss = 0
    await a.node.set('device_state', 'PJSIP/bob', 'INUSE')

    await cluster.waitFor(() => b.node.get('device_state', 'PJSIP/alice') === 'INUSE', 50)
  })
})

describe('a node that stops behind a WAN link', () => {
  test.for(['settled', 'check'] as const)('ends its call of %s()', async (method) => {
    const cluster = new VirtualCluster({ seed: 1 })
    const line = cluster.hub.line(['server2'])
    await cluster.add(1)
    const [branch] = await addServers(cluster, 1, { peers: ['server1'] })
    await cluster.pass(5000)

    line.isOut = true
    const onEnd = vi.fn()
    branch.node[method]().then(onEnd, onEnd)
    await cluster.pass(10)
    await branch.stop()

    await cluster.waitFor(() => onEnd.mock.calls.length > 0, 1000)
  })
})

describe('a server behind a WAN link', () => {
  test('reaches a peer that is configured with the port of the application', async () => {
    const cluster = new VirtualCluster({ seed: 1 })
    cluster.hub.line(['server2'])
    const options = { listen: ['0.0.0.0:7946'], peers: ['server1:7946'] }
    const [office, branch] = await addServers(cluster, 2, options)

    await office.node.set('device_state', 'PJSIP/alice', 'INUSE')

    await cluster.waitFor(() => branch.node.get('device_state', 'PJSIP/alice') === 'INUSE')
  })
})
