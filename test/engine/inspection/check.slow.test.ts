/** Checks that `check()` has a specific finding for each way in which two nodes can differ. */
import { defineChannel, isFiniteNumber } from 'lampfield'
import type { VirtualServer } from 'lampfield/testing'
import { describe, expect, test, vi } from 'vitest'
import { failSyncs, keepOnlyHeaders } from '../../support/sync-faults.ts'
import { addServers, FaithfulCluster, startVirtualCluster } from '../../support/virtual-cluster.ts'

async function startPair(optionsOfFirst = {}) {
  const cluster = new FaithfulCluster({ seed: 1 })
  const [a] = await addServers(cluster, 1, optionsOfFirst)
  const [b] = await addServers(cluster, 1)
  await cluster.pass(3000)
  return { cluster, a, b }
}

async function runFailingCheck({ cluster, node }: VirtualServer): Promise<string[]> {
  const { agreed, members } = await cluster.letRun(node.check())
  expect(agreed).toBe(false)
  return members.flatMap(({ findings }) => findings)
}

describe('check() reports', () => {
  test('a neighbour whose syncs fail, with the cause', async () => {
    const { a } = await startPair()
    failSyncs(a)
    expect(await runFailingCheck(a)).toEqual([
      expect.stringMatching(/does not answer.*stream was reset/),
    ])
  })

  test('a server whose states only one of two nodes uses', async () => {
    const { cluster, a, b } = await startPair({ entriesMax: 2 })
    for (const number of [1, 2, 3]) await b.node.set('device_state', `PJSIP/${number}`, 'INUSE')
    await cluster.pass(100)

    expect(await runFailingCheck(a)).toContain(
      'it uses the states of server2, and this node does not',
    )
    expect(await runFailingCheck(b)).toContain('it ignores the states of server2')
  })

  test('the updates and lasting values that a neighbour lacks', async () => {
    const { a, b } = await startPair()
    a.network.publish = () => {}
    failSyncs(b)
    await a.node.set('mwi', '100@default', { newMessages: 1, oldMessages: 0 })

    const findings = await runFailingCheck(a)
    expect(findings).toContain('it lacks 1 update of server1')
    expect(findings).toContain("its lasting values in mwi differ from this node's")
  })

  test('the updates that this node lacks', async () => {
    const { a, b } = await startPair()
    b.network.publish = () => {}
    keepOnlyHeaders(a)
    await b.node.set('device_state', 'PJSIP/100', 'INUSE')

    expect(await runFailingCheck(a)).toContain('this node lacks 1 update of server2')
  })

  test('a server that only its neighbour knows', async () => {
    const { cluster, a } = await startPair()
    const handlers = a.network.handlers!
    a.network.handlers = { ...handlers, onMessage: () => false, onDiscover() {} }
    keepOnlyHeaders(a)
    await cluster.add(1)
    await cluster.pass(500)

    expect(await runFailingCheck(a)).toContain(
      'it uses the states of servers that this node does not know (1)',
    )
  })

  test('a server that was discovered and cannot be reached', async () => {
    const [alone] = await new FaithfulCluster({ seed: 1 }).add(1)
    await alone.cluster.pass(3000)
    alone.network.handlers!.onDiscover('peer-2', ['/dns/server2/tcp/4001'])

    expect(await runFailingCheck(alone)).toEqual([
      'it was discovered, and its states have not arrived yet',
    ])
  })

  test('the only peer, when its connection closed before its states arrived', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const line = cluster.hub.line(['server2'], { roundTripMs: 100 })
    await cluster.add(1)
    await cluster.pass(5000)
    const [branch] = await addServers(cluster, 1, { peers: ['server1'] })
    failSyncs(branch)
    await cluster.pass(3000)
    const findings = ['it was discovered, and its states have not arrived yet']

    line.isOut = true
    await cluster.waitFor(() => branch.node.hasJoined(), 41_000)
    expect(await cluster.letRun(branch.node.check()), 'while disconnected').toMatchObject({
      agreed: false,
      alarms: [
        expect.stringContaining('No server answers at the peer address 10.0.0.1:4001'),
        expect.stringContaining('This node lacks the values of the cluster'),
      ],
    })

    line.isOut = false
    await cluster.pass(5000)
    expect(await runFailingCheck(branch), 'on the second connection').toEqual(findings)
  })

  test.for([
    ['its agreement, if its first sync is about to end', false, 'agrees'],
    ['that its states are missing, if its syncs fail', true, 'unreachable'],
  ] as const)('of the first server that has dialled in, %s', async ([, doSyncsFail, verdict]) => {
    const cluster = new FaithfulCluster({ seed: 1 })
    cluster.hub.line(['server2'], { roundTripMs: 100, nat: true })
    const [office] = await addServers(cluster, 1)
    await cluster.pass(5000)
    if (doSyncsFail) failSyncs(office)
    await addServers(cluster, 1, { peers: ['server1'] })
    await cluster.until(() => office.network.neighbours.size > 0, 5000, 1)

    const report = await cluster.letRun(office.node.check())
    expect(report).toMatchObject({ agreed: !doSyncsFail, members: [{ verdict }] })
  })

  test('no relay for a neighbour that is in the middle of reconnecting', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    cluster.hub.line(['server2'], { roundTripMs: 40, nat: true })
    const [office] = await addServers(cluster, 1)
    const [branch] = await addServers(cluster, 1, { peers: ['server1'] })
    await cluster.pass(5000)
    branch.network.disconnect(office.node.peer)
    await cluster.pass(100)
    await office.node.set('device_state', 'PJSIP/100', 'INUSE')
    const isAlive = () => branch.node.members().some(({ status }) => status === 'alive')
    await cluster.until(isAlive, 5000, 1)
    expect(branch.network.neighbours.size).toBe(0)

    const report = await cluster.letRun(branch.node.check())
    expect(report).toMatchObject({ agreed: true, members: [{ verdict: 'agrees' }] })
    expect(branch.node.get('device_state', 'PJSIP/100')).toBe('INUSE')
  })

  test('nothing for a script that dialled in, and ended before its states arrived', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    cluster.hub.line(['server2'], { roundTripMs: 100 })
    const [server] = await addServers(cluster, 1)
    await cluster.pass(5000)
    const [script] = await addServers(cluster, 1, { peers: ['server1'] })
    await cluster.until(() => server.network.neighbours.size > 0, 5000, 1)

    script.kill()
    await cluster.pass(10_000)

    expect(await cluster.letRun(server.node.check())).toMatchObject({ agreed: true, members: [] })
  })
})

describe('roundTrips()', () => {
  test('works in an application that has only its own channels, and leaves no trace', async () => {
    const calls = defineChannel({ name: 'calls', value: isFiniteNumber })
    const [cluster, a, b] = await startVirtualCluster(2, { channels: [calls] })
    const entries = b.node.stats()['entries']
    const onEvent = vi.fn<() => void>()
    for (const name of ['change', 'entry'] as const) b.node.addEventListener(name, onEvent)

    const { members } = await cluster.letRun(a.node.roundTrips({ changes: 3 }))
    await cluster.pass(1000)

    expect(members[0]?.changeMs).toHaveLength(3)
    expect(onEvent).not.toHaveBeenCalled()
    expect(b.node.stats()['entries']).toBe(entries)
  })

  test('has no times for a member whose syncs fail', async () => {
    const { cluster, a } = await startPair()
    failSyncs(a)
    const { members } = await cluster.letRun(a.node.roundTrips({ changes: 2 }))
    expect(members).toMatchObject([{ name: 'server2', changeMs: [] }])
  })
})
