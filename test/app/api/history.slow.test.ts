/** Checks that the event history and the metrics keep nothing that grows without a bound. */
import type { Node } from 'lampfield'
import { describe, expect, test } from 'vitest'
import { EventHistory } from '../../../src/app/api/events/history.ts'
import { DelayHistogram } from '../../../src/app/api/metrics/delay-histogram.ts'
import { addServers, startVirtualCluster } from '../../support/virtual-cluster.ts'
import { waitUntil, waitUntilAllAlive } from '../../support/virtual-wait.ts'

const channels = ['device_state', 'shared_db'] as const
const largestValue = (count: number): string => String(count).padEnd(1000, '.')
const countEvents = (history: EventHistory): number =>
  history.latestEvents(Infinity, () => true).length

async function toggle(node: Node, device: string, changes: number): Promise<void> {
  for (let count = 0; count < changes; count += 1) {
    await node.set('device_state', device, count % 2 === 0 ? 'NOT_INUSE' : 'UNAVAILABLE')
  }
}

describe('the event history', () => {
  test('holds 200,000 events of device states, also with long names', async () => {
    const [cluster, { node }] = await startVirtualCluster(1)
    const history = new EventHistory(node, cluster.clock)

    await toggle(node, 'Queue:customer-service_pause_Local/4711@from-queue/n', 100_001)

    expect(countEvents(history)).toBe(200_000)
  })

  test('drops the oldest events of large values, and says since when it is complete', async () => {
    const [cluster, { node }] = await startVirtualCluster(1, { channels })
    const history = new EventHistory(node, cluster.clock)
    await node.set('shared_db', 'queue/first', 'x')
    await cluster.pass(1000)

    const burstAt = new Date(cluster.clock.wallMs()).toISOString()
    for (let count = 0; count < 6000; count += 1) {
      await node.set('shared_db', 'queue/1', largestValue(count))
    }

    const { since, events } = history.historyOfKey('shared_db', 'queue/1')
    expect(events.length).toBeGreaterThan(10_000)
    expect(events.length).toBeLessThan(11_000)
    expect(events.at(-1)).toMatchObject({ after: largestValue(5999) })
    expect(since).toBe(burstAt)
    expect(history.historyOfKey('shared_db', 'queue/first').events).toEqual([])
    expect(history.eventsAfter(0, 1)).toBeUndefined()
  })

  test('counts the values that deletions have removed', async () => {
    const [cluster, { node }] = await startVirtualCluster(1, { channels })
    const keys = Array.from({ length: 50 }, (_, index) => `queue/${index}`)
    for (const key of keys) await node.set('shared_db', key, largestValue(0))
    const history = new EventHistory(node, cluster.clock, { events: 1000, characters: 10_000 })

    for (const key of keys) await node.unset('shared_db', key)

    expect(history.latestEvents(Infinity, ({ type }) => type === 'change')).toHaveLength(9)
  })

  test("drops a server's name with its last event, unless the server is alive", async () => {
    const [cluster, { node }, quiet, stopped, crashed] = await startVirtualCluster(4)
    const history = new EventHistory(node, cluster.clock, { events: 10, characters: 10_000 })
    const entities = [quiet, stopped, crashed].map((server) => server.node.entity)
    const names = (): string[] => entities.map((entity) => history.nameOf(entity))
    await quiet.node.set('device_state', 'PJSIP/2', 'INUSE')
    await stopped.stop()
    crashed.kill()
    await cluster.pass(10_000)
    expect(names()).toEqual(['server2', 'server3', 'server4'])

    await toggle(node, 'PJSIP/1', 5)

    expect(names()).toEqual(['server2', entities[1], entities[2]])
  })
})

describe("a server's series of replication delays", () => {
  async function startWithSeries() {
    const [cluster, { node }, staying] = await startVirtualCluster(2)
    const [going] = await addServers(cluster, 1, { storage: undefined, entityId: undefined })
    await waitUntilAllAlive(cluster)
    const histogram = new DelayHistogram(node, new EventHistory(node, cluster.clock))
    const serversWithSeries = async (): Promise<unknown[]> => {
      const { values } = await histogram.metric.get()
      return [...new Set(values.map(({ labels }) => String(labels['member'])))].sort()
    }
    for (const server of [staying, going]) await server.node.set('device_state', 'PJSIP/1', 'BUSY')
    await cluster.pass(1000)
    expect(await serversWithSeries()).toEqual(['server2', 'server3'])
    return { cluster, node, going, serversWithSeries }
  }

  test('ends when the server leaves', async () => {
    const { cluster, going, serversWithSeries } = await startWithSeries()
    await going.stop()
    await cluster.pass(1000)

    expect(await serversWithSeries()).toEqual(['server2'])
  })

  test('outlasts a crash until the server is no longer a member', async () => {
    const { cluster, node, going, serversWithSeries } = await startWithSeries()
    going.kill()
    await cluster.pass(10_000)
    expect(await serversWithSeries()).toEqual(['server2', 'server3'])

    await waitUntil(cluster, () => node.members().length === 2, 120_000, 1000)
    expect(await serversWithSeries()).toEqual(['server2'])
  })
})
