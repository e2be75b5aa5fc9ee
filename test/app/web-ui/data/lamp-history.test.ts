import { expect, test } from 'vitest'
import { EventHistory } from '../../../../src/app/api/events/history.ts'
import { listTurns } from '../../../../src/app/web-ui/data/lamp-history.ts'
import { startVirtualCluster } from '../../../support/virtual-cluster.ts'

test("a switch's history lists each turn, but neither repetitions nor restarts", async () => {
  const [cluster, a, b] = await startVirtualCluster(2, { latestDevices: ['Custom:night'] })
  const history = new EventHistory(b.node, cluster.clock)

  for (const server of [a, a, b, b, a, b, b]) {
    await server.node.set('device_state', 'Custom:night', server === a ? 'INUSE' : 'NOT_INUSE')
    await cluster.pass(1000)
  }
  await a.stop()
  await a.start()
  await cluster.pass(5000)

  const { events } = history.historyOfKey('device_state', 'Custom:night', 0)
  expect(listTurns(events).map(({ server }) => server)).toEqual([a.name, b.name, a.name, b.name])
})

test("a switch's history dates a turn during a partition by its write, and marks the gap", async () => {
  const [cluster, a, b] = await startVirtualCluster(2, { latestDevices: ['Custom:night'] })
  const history = new EventHistory(a.node, cluster.clock)
  const readHistory = () => history.historyOfKey('device_state', 'Custom:night')
  const now = (): string => new Date(cluster.clock.wallMs()).toISOString()
  await a.node.set('device_state', 'Custom:night', 'INUSE')
  await cluster.pass(1000)
  expect(readHistory().gaps).toEqual([])

  cluster.hub.partition([a.name], [b.name])
  await cluster.pass(10_000)
  await b.node.set('device_state', 'Custom:night', 'BUSY')
  await cluster.pass(10_000)
  const clearedAt = now()
  await b.node.unset('device_state', 'Custom:night')
  await cluster.pass(60_000)
  expect(readHistory().gaps).toMatchObject([{ servers: [b.name], to: null }])

  cluster.hub.heal()
  await cluster.pass(10_000)
  const { events, gaps } = readHistory()
  expect(listTurns(events).at(-1)).toMatchObject({
    timestamp: clearedAt,
    value: null,
    isExpiry: false,
  })
  expect(gaps).toEqual([{ servers: [b.name], from: expect.any(String), to: expect.any(String) }])
})

test.for([5000, 120_000])(
  "a switch's history dates a turn by its write after its node was frozen for %i ms",
  async (frozenMs) => {
    const [cluster, a, b] = await startVirtualCluster(2, { latestDevices: ['Custom:night'] })
    const history = new EventHistory(a.node, cluster.clock)
    await cluster.pass(5000)

    cluster.hub.pause(a.name)
    await cluster.pass(frozenMs / 2)
    const writtenAt = new Date(cluster.clock.wallMs()).toISOString()
    await b.node.set('device_state', 'Custom:night', 'BUSY')
    await cluster.pass(frozenMs / 2)
    cluster.hub.resume(a.name)
    await cluster.pass(10_000)

    const { events, gaps } = history.historyOfKey('device_state', 'Custom:night')
    expect(listTurns(events)).toMatchObject([{ timestamp: writtenAt, value: 'BUSY' }])
    expect(gaps).toMatchObject([{ servers: [b.name] }])
  },
)

test.for([5000, 15_000, 120_000])(
  'the history marks a gap if its node was frozen for %i ms, also without a late change',
  async (frozenMs) => {
    const [cluster, a, b, c] = await startVirtualCluster(3, { latestDevices: ['Custom:night'] })
    const history = new EventHistory(c.node, cluster.clock)
    await cluster.pass(5000)

    cluster.hub.pause(c.name)
    await cluster.pass(frozenMs - 1000)
    const setAt = cluster.clock.wallMs()
    await a.node.set('device_state', 'Custom:night', 'INUSE')
    await cluster.pass(500)
    await b.node.unset('device_state', 'Custom:night')
    await cluster.pass(500)
    cluster.hub.resume(c.name)
    await cluster.pass(10_000)

    for (const key of ['Custom:night', 'PJSIP/100']) {
      const { gaps } = history.historyOfKey('device_state', key)
      expect(gaps).toMatchObject([{ servers: [a.name, b.name] }])
      expect(Date.parse(gaps[0]!.from!)).toBeLessThan(setAt)
      expect(Date.parse(gaps[0]!.to!)).toBeGreaterThan(setAt + 500)
      expect(history.historyOfKey('device_state', key, cluster.clock.wallMs()).gaps).toEqual([])
    }
  },
)

test("a switch's history marks a gap while a server is missing, but not for a restart", async () => {
  const [cluster, a, b] = await startVirtualCluster(2, { latestDevices: ['Custom:night'] })
  const restart = async (): Promise<() => unknown> => {
    await cluster.pass(5000)
    await a.stop()
    await a.start({ waitForJoin: false })
    const history = new EventHistory(a.node, cluster.clock)
    await cluster.pass(30_000)
    return () => history.historyOfKey('device_state', 'Custom:night').gaps
  }
  expect((await restart())()).toEqual([])

  cluster.hub.partition([a.name], [b.name])
  const readGaps = await restart()
  expect(readGaps()).toMatchObject([{ servers: [b.name], to: null }])

  cluster.hub.heal()
  await cluster.pass(30_000)
  expect(readGaps()).toMatchObject([{ servers: [b.name], to: expect.any(String) }])
})

test("a cleared switch's explanation does not sound like an outage", async () => {
  const [, { node }] = await startVirtualCluster(1, { latestDevices: ['Custom:night'] })
  await node.set('device_state', 'Custom:night', 'INUSE')
  await node.unset('device_state', 'Custom:night')

  expect(node.explain('device_state', 'Custom:night').rule).toMatch(/^It was cleared/)
})

test("a switch's history shows an expiry on every server", async () => {
  const [cluster, a, b] = await startVirtualCluster(2, { latestDevices: ['Custom:night'] })
  const histories = [a, b].map(({ node }) => new EventHistory(node, cluster.clock))
  await a.node.set('device_state', 'Custom:night', 'INUSE', { ttlMs: 5000 })
  await cluster.pass(10_000)

  for (const history of histories) {
    const turns = listTurns(history.historyOfKey('device_state', 'Custom:night').events)
    expect(turns.map(({ isExpiry }) => isExpiry)).toEqual([false, true])
  }
})
