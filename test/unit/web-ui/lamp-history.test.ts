import { expect, test } from 'vitest'
import { EventHistory } from '../../../src/api/events/history.ts'
import { reportsWithoutRepetitions } from '../../../src/web-ui/lamp-history.ts'
import { startVirtualCluster } from '../../support/virtual-cluster.ts'

test("a lamp's history omits repetitions, but lists each turn of a switch", async () => {
  const [cluster, a, b] = await startVirtualCluster(2, { latestDevices: ['Custom:night'] })
  const history = new EventHistory(a.node, cluster.clock)

  for (const server of [a, a, b, b, a, b, b]) {
    await server.node.set('device_state', 'Custom:night', server === a ? 'INUSE' : 'NOT_INUSE')
    await cluster.pass(1000)
  }

  const { events } = history.historyOfKey('device_state', 'Custom:night', 0)
  const reports = reportsWithoutRepetitions(events).filter(({ value }) => value !== null)
  expect(reports.map(({ entityName }) => entityName)).toEqual([a.name, b.name, a.name, b.name])
})
