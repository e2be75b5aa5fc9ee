/**
 * Tests the deletion, expiry and withdrawal of lasting values in combination with restarts,
 * timestamp ties and the entry limit.
 */
import type { VirtualCluster } from 'lampfield/testing'
import { describe, expect, test } from 'vitest'
import { FaithfulCluster, startVirtualCluster } from '../../support/virtual-cluster.ts'

const db = 'shared_db'
const channels = [db, 'device_state']

async function restartAll(cluster: VirtualCluster, downMs: number): Promise<void> {
  for (const server of cluster.servers) await server.stop()
  await cluster.pass(downMs)
  for (const server of cluster.servers) await server.start()
  await cluster.pass(1500)
}

describe('a value that has expired while its server was down', () => {
  test('does not return after unset when a server with a slow clock joins', async () => {
    const [cluster, a, b] = await startVirtualCluster(2, { channels })
    await a.node.set(db, 'visitor/1', 'lobby', { ttlMs: 60_000 })
    await restartAll(cluster, 70_000)
    expect(await b.node.unset(db, 'visitor/1')).toBe(false)

    const [slow] = await cluster.add(1, { channels })
    slow.clockOffsetMs = -86_400_000
    await cluster.pass(10_000)
    expect(cluster.servers.flatMap(({ node }) => node.list(db))).toEqual([])
  })

  test('does not reappear because of the slow clock of a neighbour that has deleted it', async () => {
    const [cluster, a, b] = await startVirtualCluster(2, { channels })
    await a.node.set(db, 'visitor/1', 'lobby', { ttlMs: 60_000 })
    await a.stop()
    await cluster.pass(100)
    await b.node.unset(db, 'visitor/1')
    b.clockOffsetMs = -86_400_000
    await cluster.pass(70_000)

    const observedValues: unknown[] = []
    await a.start({}, (node) =>
      node.addEventListener('change', ({ detail }) => observedValues.push(detail.after)),
    )
    await cluster.pass(5000)
    expect(observedValues).toEqual([])
  })

  test('does not count against entriesMax', async () => {
    const [cluster, a] = await startVirtualCluster(2, { channels, entriesMax: 100 })
    for (let incarnation = 0; incarnation < 12; incarnation += 1) {
      await restartAll(cluster, 70_000)
      for (let number = 0; number < 10; number += 1) {
        await a.node.set(db, `visitor/${incarnation}-${number}`, 'lobby', { ttlMs: 60_000 })
      }
    }
    expect(a.node.list(db)).toHaveLength(10)
  })
})

describe('of two writes in one millisecond', () => {
  test('the expiry of the loser does not delete the winner', async () => {
    const [cluster, a, b] = await startVirtualCluster(2, { channels })
    void a.node.set(db, 'site/mode', 'night', { ttlMs: 2000 })
    void b.node.set(db, 'site/mode', 'day')

    await cluster.pass(10_000)
    expect([a, b].map(({ node }) => node.get(db, 'site/mode'))).toEqual(['day', 'day'])
  })
})

describe('tombstones', () => {
  test('do not push their server over entriesMax, so its lamps stay on', async () => {
    const [cluster, a, b] = await startVirtualCluster(2, { channels, entriesMax: 100 })
    for (let number = 0; number < 80; number += 1) await a.node.set(db, `desk/${number}`, 'x')
    for (let number = 0; number < 30; number += 1) {
      await b.node.set('device_state', `PJSIP/${number}`, 'INUSE')
    }
    await cluster.pass(1000)

    for (const { key } of b.node.list(db)) await b.node.unset(db, key)
    await cluster.pass(1000)
    expect(a.node.list('device_state')).toHaveLength(30)
    expect(a.node.list(db)).toEqual([])
  })
})

describe('a lasting value with an abort signal', () => {
  const { signal } = new AbortController()

  test.for([{}, { returnMs: 5000 }, { handOverMs: 1000 }])(
    'is withdrawn when a node without a fixed entity ID stops with %j',
    async (options) => {
      const [cluster, a, b] = await startVirtualCluster(2, {
        channels,
        entityId: undefined,
        storage: undefined,
      })
      await a.node.set(db, 'lock/1', 'held', { signal })
      await cluster.waitFor(() => b.node.get(db, 'lock/1') === 'held')

      await a.stop(options)
      await cluster.waitFor(() => b.node.get(db, 'lock/1') === undefined, 1000)
    },
  )

  test('stays during a planned restart of a node with a fixed entity ID', async () => {
    const [cluster, a, b] = await startVirtualCluster(2, { channels })
    await a.node.set(db, 'lock/1', 'held', { signal })
    await a.stop({ returnMs: 5000 })

    await cluster.pass(1000)
    expect(b.node.get(db, 'lock/1')).toBe('held')
  })
})

describe('a deletion', () => {
  test('is final after a restart, although its tombstone is forgotten (invariant 12)', async () => {
    const [cluster, a, b] = await startVirtualCluster(2, { channels, deletionsMax: 0 })
    await b.node.set(db, 'CF/104', '0170')
    await cluster.pass(1000)
    await b.stop()

    await a.node.unset(db, 'CF/104')
    await cluster.pass(70_000)
    await a.stop()
    await a.start()
    await b.start()
    await cluster.pass(5000)

    expect([a, b].map(({ node }) => node.list(db))).toEqual([[], []])
  })

  test('by a signal that is aborted behind a partition spares a later write (invariant 13)', async () => {
    const [cluster, a, b] = await startVirtualCluster(2, { channels })
    const controller = new AbortController()
    await a.node.set(db, 'CF/104', 'bound', { signal: controller.signal })
    await cluster.pass(1000)

    cluster.hub.partition([b.name])
    await b.node.set(db, 'CF/104', 'later')
    await cluster.pass(1000)
    controller.abort()
    cluster.hub.heal()
    await cluster.pass(10_000)

    expect([a, b].map(({ node }) => node.get(db, 'CF/104'))).toEqual(['later', 'later'])
  })
})

describe('own()', () => {
  test('returns a value again that a wrong clock has hidden for a while', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const [server] = await cluster.add(1, { channels: ['shared_db'] })
    await server.node.set('shared_db', 'desk/100', 'Ann', { ttlMs: 3_600_000 })

    for (const [offsetMs, ownValue] of [
      [86_400_000, undefined],
      [0, 'Ann'],
    ] as const) {
      server.clockOffsetMs = offsetMs
      await cluster.pass(15_000)
      expect(server.node.own('shared_db', 'desk/100')).toBe(ownValue)
    }
  })
})

describe('a value with a time to live', () => {
  test('is not returned by own() on the other server of a standby pair', async () => {
    const [cluster, a, b] = await startVirtualCluster(2, {
      channels,
      entityId: '02:00:00:00:00:01',
    })
    await a.node.set(db, 'visitor/1', 'lobby', { ttlMs: 60_000 })
    await cluster.waitFor(() => b.node.get(db, 'visitor/1') === 'lobby')
    expect(b.node.own(db, 'visitor/1')).toBeUndefined()
  })
})
