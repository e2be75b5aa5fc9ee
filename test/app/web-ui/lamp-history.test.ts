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
