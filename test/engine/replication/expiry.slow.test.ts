/**
 * Tests states that are withdrawn automatically, by an abort signal or a time to live, and the
 * states of a standby pair.
 */
import type { Node } from 'lampfield'
import { entityIdOf } from 'lampfield/testing'
import { describe, expect, test } from 'vitest'
import { addServers, startVirtualCluster } from '../../support/virtual-cluster.ts'

const nodeOptions = { channels: ['device_state', 'shared_db'] }

const jobStateOn = ({ node }: { node: Node }) => node.get('device_state', 'Custom:job')

describe('a state with an abort signal', () => {
  test('is withdrawn only by the signal of its last write', async () => {
    const [cluster, a, b] = await startVirtualCluster(2, nodeOptions)
    const [first, second] = [new AbortController(), new AbortController()]
    await a.node.set('device_state', 'Custom:job', 'INUSE', { signal: first.signal })
    await a.node.set('device_state', 'Custom:job', 'BUSY', { signal: second.signal })
    first.abort()
    await cluster.pass(100)
    expect(jobStateOn(b)).toBe('BUSY')
    second.abort()
    await cluster.pass(100)
    expect(jobStateOn(b)).toBeUndefined()
    await expect(
      a.node.set('device_state', 'Custom:job', 'INUSE', { signal: first.signal }),
    ).rejects.toMatchObject({ code: 'aborted' })
  })

  test('does not return after a restart', async () => {
    const [, a] = await startVirtualCluster(2, nodeOptions)
    await a.node.set('device_state', 'Custom:job', 'INUSE', {
      signal: new AbortController().signal,
    })
    a.kill()
    await a.start()
    expect(jobStateOn(a)).toBeUndefined()
  })
})

describe('a state with a time to live', () => {
  test('expires unless it is refreshed', async () => {
    const [cluster, a, b] = await startVirtualCluster(2, nodeOptions)
    for (let round = 0; round < 3; round++) {
      await a.node.set('device_state', 'Custom:job', 'INUSE', { ttlMs: 30_000 })
      await cluster.pass(29_000)
      expect(jobStateOn(b)).toBe('INUSE')
    }
    await cluster.pass(1100)
    expect([jobStateOn(a), jobStateOn(b)]).toEqual([undefined, undefined])
  })

  test('no longer expires once it is set without one', async () => {
    const [cluster, a, b] = await startVirtualCluster(2, nodeOptions)
    await a.node.set('device_state', 'Custom:job', 'INUSE', { ttlMs: 1000 })
    await a.node.set('device_state', 'Custom:job', 'BUSY')
    a.kill()
    await a.start()
    await cluster.pass(10_000)
    expect(jobStateOn(b)).toBe('BUSY')
  })

  test('keeps its expiry time across restarts, even if the clock is set back', async () => {
    const [cluster, a, b] = await startVirtualCluster(2, nodeOptions)
    const restart = async (downMs: number): Promise<void> => {
      await a.node.set('device_state', 'Custom:job', 'INUSE', { ttlMs: 30_000 })
      a.kill()
      await cluster.pass(downMs)
      await a.start()
    }
    await restart(10_000)
    await cluster.pass(19_000)
    expect(jobStateOn(b)).toBe('INUSE')
    await cluster.pass(2000)
    expect(jobStateOn(b)).toBeUndefined()

    await restart(31_000)
    expect(jobStateOn(a)).toBeUndefined()
    expect([...a.disk.keys()].filter((name) => name.includes('Custom:job'))).toEqual([])

    a.clockOffsetMs = 86_400_000
    await a.node.set('device_state', 'Custom:job', 'INUSE', { ttlMs: 30_000 })
    a.kill()
    a.clockOffsetMs = 0
    await a.start()
    await cluster.pass(31_000)
    expect(jobStateOn(b)).toBeUndefined()
  })

  test('expires without deleting a later lasting value of another server', async () => {
    const [cluster, a, b] = await startVirtualCluster(2, nodeOptions)
    for (const key of ['desk/1', 'desk/2']) await a.node.set('shared_db', key, 'a', { ttlMs: 5000 })
    await cluster.pass(100)
    a.kill()
    await b.node.set('shared_db', 'desk/2', 'b')
    await cluster.pass(10_000)
    await a.start()
    await cluster.pass(10_000)
    for (const { node } of [a, b]) {
      expect(node.list('shared_db')).toEqual([{ key: 'desk/2', value: 'b' }])
    }
  })

  test.each([0, -1, Number.NaN, 401 * 86_400_000])('is refused if ttlMs is %d', async (ttlMs) => {
    const [, a] = await startVirtualCluster(2, nodeOptions)
    await expect(
      a.node.set('device_state', 'Custom:job', 'INUSE', { ttlMs }),
    ).rejects.toMatchObject({ code: 'invalid-argument' })
    expect(jobStateOn(a)).toBeUndefined()
  })
})

describe('a standby pair with one entity ID', () => {
  test('shows the states of its active server, with an alarm only if both are active', async () => {
    const [cluster, a, other] = await startVirtualCluster(2, nodeOptions)
    const [b] = await addServers(cluster, 1, {
      channels: ['device_state', 'shared_db'],
      entityId: entityIdOf(1),
    })
    await b.stop()
    await a.node.set('device_state', 'Custom:job', 'INUSE')
    await cluster.pass(5000)
    const events: unknown[] = []
    other.node.addEventListener('change', ({ detail }) => events.push(detail.after))
    other.node.addEventListener('alarm', ({ detail }) => events.push(detail.kind))
    await b.start({ prepare: async () => b.node.standBy(true) })
    await b.node.set('device_state', 'Custom:job', 'BUSY')
    await b.node.set('shared_db', 'desk/1', 'from the standby')
    await cluster.pass(20_000)
    expect(events.splice(0)).toEqual(['from the standby'])
    for (const [active, idle, state] of [
      [b, a, 'BUSY'],
      [a, b, 'INUSE'],
    ] as const) {
      active.node.standBy(false)
      await cluster.pass(3500)
      idle.node.standBy(true)
      await cluster.pass(20_000)
      expect(events.splice(0)).toEqual([state])
    }
    b.node.standBy(false)
    await cluster.pass(20_000)
    expect(events).toEqual(['BUSY', 'entity-conflict'])
  })
})
