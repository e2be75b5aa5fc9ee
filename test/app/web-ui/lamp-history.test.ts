import { expect, test } from 'vitest'
import { EventHistory } from '../../../src/app/api/events/history.ts'
import { listTurns } from '../../../src/app/web-ui/lamp-history.ts'
import { startVirtualCluster } from '../../support/virtual-cluster.ts'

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
