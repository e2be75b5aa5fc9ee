import { createNode } from 'lampfield'
import type { VirtualServer } from 'lampfield/testing'
import { describe, expect, test, vi } from 'vitest'
import { changeResponses, failSyncs } from '../../support/sync-faults.ts'
import { addServers, FaithfulCluster, startVirtualCluster } from '../../support/virtual-cluster.ts'

async function startJoinedServers() {
  const [cluster, writer, reader] = await startVirtualCluster(2, { channels: ['shared_db'] })
  await cluster.pass(5000)
  return { cluster, writer, reader }
}

describe('settled', () => {
  test('confirms each of 200 concurrent writes over a real connection', async (t) => {
    const onWarning = vi.fn()
    process.on('warning', onWarning)
    t.onTestFinished(() => void process.off('warning', onWarning))

    const options = { channels: ['shared_db'], mdns: false, listen: ['127.0.0.1:0'] } as const
    await using reader = createNode(options)
    await reader.start()
    await using writer = createNode({ ...options, peers: reader.addresses() })
    await writer.start()

    const outcomes = await Promise.all(
      Array.from({ length: 200 }, async (_, number) => {
        await writer.set('shared_db', `desk/${number}`, 'taken')
        const { agreed } = await writer.settled()
        return `${agreed} ${reader.get('shared_db', `desk/${number}`)}`
      }),
    )

    expect(new Set(outcomes)).toEqual(new Set(['true taken']))
    expect(onWarning).not.toHaveBeenCalledWith(
      expect.objectContaining({ name: 'MaxListenersExceededWarning' }),
    )
  })

  test('waits for the first sync with a server that has dialled in across a slow link', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    cluster.hub.line(['server2'], { roundTripMs: 2000, nat: true })
    const [office] = await addServers(cluster, 1, { channels: ['shared_db'] })
    await office.node.set('shared_db', 'site/mode', 'night')
    const [branch] = await addServers(cluster, 1, { channels: ['shared_db'], peers: ['server1'] })
    await cluster.waitFor(() => office.network.neighbours.size > 0, 60_000)

    let outcome: unknown
    void office.node.settled().then(({ agreed }) => {
      outcome = { agreed, value: branch.node.get('shared_db', 'site/mode') }
    })
    await cluster.waitFor(() => outcome !== undefined, 60_000)
    expect(outcome).toEqual({ agreed: true, value: 'night' })
  })

  test('gives up on a first neighbour after two connections without a sync', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    cluster.hub.line(['server2'], { nat: true })
    const [office] = await addServers(cluster, 1)
    await cluster.pass(5000)
    failSyncs(office)
    const [branch] = await addServers(cluster, 1, { peers: ['server1'] })
    for (let count = 0; count < 2; count += 1) {
      await cluster.pass(3000)
      branch.network.disconnect(office.node.peer)
    }
    await cluster.pass(3000)
    expect(office.network.neighbours.size).toBe(1)

    expect(await cluster.letRun(office.node.settled())).toMatchObject({ agreed: false })
  })

  test('does not wait for a relayed server that has lost its entity ID to a clone', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    for (const name of ['server2', 'server3']) cluster.hub.line([name], { nat: true })
    await addServers(cluster, 1)
    const [branch, original] = await addServers(cluster, 2, { peers: ['server1'] })
    await cluster.pass(5000)
    await addServers(cluster, 1, { entityId: original.node.entity })
    await cluster.pass(10_000)

    expect(await cluster.letRun(branch.node.settled())).toMatchObject({ agreed: false })
  })

  test('shares one check between all calls beyond the first sixteen', async () => {
    const { cluster, writer } = await startJoinedServers()
    const request = vi.spyOn(writer.network, 'request')

    await cluster.letRun(Promise.all(Array.from({ length: 50 }, () => writer.node.settled())))

    expect(request).toHaveBeenCalledTimes(17)
  })

  test('does not make a call wait for an earlier check that is stuck', async () => {
    const { cluster, writer, reader } = await startJoinedServers()
    const request = vi.spyOn(writer.network, 'request')
    cluster.hub.pause(reader.name)

    const calls = [writer.node.settled(), writer.node.settled()]
    await cluster.pass(10)

    expect(request).toHaveBeenCalledTimes(2)
    cluster.hub.resume(reader.name)
    await cluster.letRun(Promise.all(calls))
  })

  test('covers a write that was made while an earlier check was running', async () => {
    const { cluster, writer, reader } = await startJoinedServers()
    const earlierCheck = writer.node.settled()
    await cluster.pass(0)

    const valueWhenSettled = writer.node
      .set('shared_db', 'desk/1', 'Ann')
      .then(() => writer.node.settled())
      .then(() => reader.node.get('shared_db', 'desk/1'))

    expect(await cluster.letRun(valueWhenSettled)).toBe('Ann')
    await cluster.letRun(earlierCheck)
  })

  test('aborts only the call whose signal was aborted, without waiting for the check', async () => {
    const { cluster, writer } = await startJoinedServers()
    const controller = new AbortController()
    const aborted = writer.node.settled({ signal: controller.signal })
    const other = writer.node.settled()
    await cluster.pass(0)

    controller.abort()

    await expect(aborted).rejects.toMatchObject({ code: 'aborted' })
    expect(await cluster.letRun(other)).toMatchObject({ agreed: true })
  })

  test('keeps waiting while its syncs with a connected member fail', async () => {
    const { cluster, writer } = await startJoinedServers()
    const recoversAt = cluster.clock.now() + 2000
    changeResponses(writer, (parts) => {
      if (cluster.clock.now() < recoversAt) throw new Error('too many streams')
      return parts
    })

    expect(await cluster.letRun(writer.node.settled())).toMatchObject({ agreed: true })
  })

  test('does not keep waiting for a member that has lost power', async () => {
    const { cluster, writer, reader } = await startJoinedServers()
    reader.kill({ power: true })

    const { members } = await cluster.letRun(writer.node.settled())

    expect(members).toMatchObject([{ verdict: 'unreachable' }])
  })

  test('rejects if the node stops before a member has responded', async () => {
    const { cluster, writer, reader } = await startJoinedServers()
    cluster.hub.pause(reader.name)
    const outcome = writer.node.settled().catch((error: unknown) => error)
    await cluster.pass(10)

    await writer.stop()

    expect(await cluster.letRun(outcome)).toMatchObject({ code: 'not-running' })
  })
})

describe('settled with a number of servers', () => {
  const options = { channels: ['shared_db'] } as const

  async function outcomeOf({ cluster, node }: VirtualServer, servers: number): Promise<string> {
    await node.set('shared_db', 'site/mode', 'night')
    let outcome: string | undefined
    node.settled({ servers }).then(
      () => (outcome = 'confirmed'),
      ({ code }) => (outcome = code),
    )
    await cluster.waitFor(() => outcome !== undefined, 60_000)
    return outcome!
  }

  test('resolves on the side of the majority, and rejects on the other', async () => {
    const [cluster, a, b, c] = await startVirtualCluster(3, options)
    await cluster.pass(5000)

    cluster.hub.partition([c.name])

    expect(await outcomeOf(c, 3)).toBe('no-majority')
    expect(await outcomeOf(a, 3)).toBe('confirmed')
    expect(b.node.explain('shared_db', 'site/mode').entries).toMatchObject([{ name: a.name }])
    expect(await cluster.letRun(c.node.settled())).toMatchObject({ agreed: false })
  })

  test.for(['a server has lost power', 'a reader at another site is cut off'])(
    'takes only as long as a majority needs if %s',
    async (fault) => {
      const cluster = new FaithfulCluster({ seed: 1 })
      const wanLink = cluster.hub.line(['server4'], { roundTripMs: 80 })
      const [a, b, c] = await cluster.add(3, options)
      await cluster.add(1, {
        channels: [{ channel: 'shared_db', publish: false }],
        peers: [a.name],
      })
      await cluster.pass(20_000)

      wanLink.isOut = true
      if (fault.includes('power')) c.kill({ power: true })
      const startedAt = cluster.clock.now()

      expect(await outcomeOf(a, 3)).toBe('confirmed')
      expect(cluster.clock.now() - startedAt).toBeLessThan(100)
      expect(b.node.get('shared_db', 'site/mode')).toBe('night')
    },
  )

  test('returns no report', async () => {
    const [cluster, a] = await startVirtualCluster(2, options)

    expect(await cluster.letRun(a.node.settled({ servers: 3 }))).toBeUndefined()
  })

  test('shares its requests among a thousand concurrent calls', async () => {
    const [cluster, a] = await startVirtualCluster(3, options)
    await cluster.pass(5000)
    const request = vi.spyOn(a.network, 'request')

    await a.node.set('shared_db', 'site/mode', 'night')
    const calls = Array.from({ length: 1000 }, () => a.node.settled({ servers: 3 }))
    await cluster.letRun(Promise.all(calls))

    expect(request.mock.calls.length).toBeLessThan(10)
  })

  test('does not count a server that only reads', async () => {
    const [cluster, writer] = await startVirtualCluster(1, options)
    await cluster.add(1, { channels: [{ channel: 'shared_db', publish: false }] })
    await cluster.pass(5000)

    expect(await outcomeOf(writer, 3)).toBe('no-majority')
  })

  test.for([
    ['a server that publishes only another channel', 'server4', 'rejected'],
    ['another publisher of its channel', 'server2', 'confirmed'],
  ] as const)('in a task that is cut off with %s (%s), is %s', async ([, companion, expected]) => {
    const [cluster, a] = await startVirtualCluster(3, { channels: ['shared_db', 'mwi'] })
    await cluster.add(1, options)
    await cluster.pass(5000)

    let outcome: string | undefined
    void a.node.lead('mwi', { servers: 3 }, async (signal) => {
      cluster.hub.partition([a.name, companion])
      await a.node.set('shared_db', 'jobs/done', '1')
      outcome = await a.node.settled({ servers: 3, signal }).then(
        () => 'confirmed',
        () => 'rejected',
      )
    })
    await cluster.pass(5000)

    expect(outcome).toBe(expected)
    expect(await outcomeOf(a, 3)).toBe('confirmed')
  })

  test('waits through an outage that is too short to lose the majority', async () => {
    const [cluster, a, b] = await startVirtualCluster(2, options)
    await cluster.pass(5000)

    cluster.hub.partition([a.name])
    cluster.clock.after(1200, () => cluster.hub.heal())

    expect(await outcomeOf(a, 3)).toBe('confirmed')
    expect(b.node.get('shared_db', 'site/mode')).toBe('night')
  })

  test('rejects if the majority is behind a relay, and so cannot confirm anything', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    for (const name of ['server2', 'server3']) cluster.hub.line([name], { nat: true })
    const [, branch] = await cluster.add(3, { ...options, peers: ['server1'] })
    await cluster.pass(10_000)

    expect(await outcomeOf(branch, 3)).toBe('confirmed')
    expect(await outcomeOf(branch, 4)).toBe('no-majority')
  })

  test('rejects if the other server ignores this one for its entry limit', async () => {
    const [cluster, writer] = await startVirtualCluster(1, options)
    for (let number = 0; number < 1500; number += 1) {
      await writer.node.set('shared_db', `desk/${number}`, 'taken')
    }
    await cluster.add(1, { ...options, entriesMax: 1000 })
    await cluster.pass(10_000)

    expect(await outcomeOf(writer, 3)).toBe('no-majority')
  })

  test('rejects with not-running if the node stops first', async () => {
    const [cluster, a] = await startVirtualCluster(2, options)
    await cluster.pass(5000)

    cluster.hub.partition([a.name])
    cluster.clock.after(100, () => void a.node.stop({ handOverMs: 0 }))

    expect(await outcomeOf(a, 3)).toBe('not-running')
  })
})
