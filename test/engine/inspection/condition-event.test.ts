/** Tests the event `condition`, with which an application monitors its node. */
import type { ConditionEvent, Node } from 'lampfield'
import { describe, expect, test } from 'vitest'
import { startVirtualCluster } from '../../support/virtual-cluster.ts'

function recordDeaths(node: Node, events: ConditionEvent[] = []): ConditionEvent[] {
  node.addEventListener('condition', ({ detail }) => {
    if (detail.kind === 'server-dead' && detail.severity === 'alarm') events.push(detail)
  })
  return events
}

describe('the event condition', () => {
  test('tells when a server dies and returns, which the event alarm does not', async () => {
    const [cluster, a, b] = await startVirtualCluster(3)
    const events = recordDeaths(a.node)
    const alarms: unknown[] = []
    a.node.addEventListener('alarm', ({ detail }) => alarms.push(detail))

    b.kill()
    await cluster.waitFor(() => events.length > 0)
    const condition = a.node.conditions().find(({ kind }) => kind === 'server-dead')
    expect(condition).toMatchObject({ server: b.name })
    expect(a.node.stats()['alarms']).toBe(0)
    await b.start()
    await cluster.waitFor(() => events.length > 1)

    expect(events).toEqual([
      { ...condition, phase: 'begun' },
      { ...condition, phase: 'over' },
    ])
    expect(alarms).toEqual([])
  })

  test('ends an alarm that was resolved while the node was stopped', async () => {
    const [cluster, a, b] = await startVirtualCluster(3)
    const events = recordDeaths(a.node)
    b.kill()
    await cluster.waitFor(() => events.length > 0)

    await a.stop()
    await b.start()
    await a.start({}, (node) => recordDeaths(node, events))
    await cluster.waitFor(() => events.length > 1, 20_000)

    expect(events.map(({ phase }) => phase)).toEqual(['begun', 'over'])
  })
})
