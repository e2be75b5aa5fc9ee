/**
 * Checks that a deleted value never comes back, and that the expiry of one value never removes a
 * newer one. `simulation/generators/lasting-values.ts` tests this with random histories.
 */
import { defineChannel } from 'lampfield'
import { entityIdOf, type VirtualServer } from 'lampfield/testing'
import { describe, expect, test } from 'vitest'
import { defaultMaxTombstones } from '../../../src/engine/replication/lasting/lasting-values.ts'
import { sizeAtLevel } from '../../support/level.ts'
import { libraryOf, supportedReleases } from '../../support/releases.ts'
import { FaithfulCluster, startVirtualCluster } from '../../support/virtual-cluster.ts'
import { waitUntil } from '../../support/virtual-wait.ts'

const db = 'shared_db'
const notes = defineChannel({
  name: 'notes',
  value: (value): value is string => typeof value === 'string',
  lasting: true,
  persistent: false,
})
const dayMs = 86_400_000

const nodeOptions = { channels: [db, 'mwi', notes] }

const valuesOn = (servers: readonly VirtualServer[], channel = db): unknown[] =>
  servers.map(({ node }) => node.get(channel, 'CF/104'))
const allUndefined = [undefined, undefined, undefined]

describe('a deleted key stays deleted (invariant 12)', () => {
  test('when a server was off for more than a day', async () => {
    const [cluster, a, b, c] = await startVirtualCluster(3, { ...nodeOptions, heartbeatMs: 60_000 })
    await c.node.set(db, 'CF/104', '0170')
    await cluster.pass(1000)
    await c.stop()
    await a.node.unset(db, 'CF/104')
    // The gate simulates an hour of the absence, and moves the wall clocks forward by the rest.
    const simulatedMs = sizeAtLevel({ gate: dayMs / 24, full: 3 * dayMs })
    for (const server of [a, b, c]) server.clockOffsetMs = 3 * dayMs - simulatedMs
    await cluster.pass(simulatedMs)
    await c.start()
    await cluster.pass(10_000)
    expect(valuesOn([a, b, c])).toEqual(allUndefined)
  })

  test('when a clock is two days ahead for 3 s while a server reboots', async () => {
    const [cluster, a, b, c] = await startVirtualCluster(3, nodeOptions)
    await a.node.set(db, 'CF/104', '0170')
    await cluster.pass(1000)
    for (const server of [b, c]) server.kill()
    await a.node.unset(db, 'CF/104')
    a.clockOffsetMs = 2 * dayMs
    await cluster.pass(3000)
    a.clockOffsetMs = 0
    for (const server of [b, c]) await server.start()
    await cluster.pass(10_000)
    expect(valuesOn([a, b, c])).toEqual(allUndefined)
  })

  test('when a server missed more deletions than are kept, or starts from an old backup', async () => {
    const deletionsMax = sizeAtLevel({ gate: 200, full: defaultMaxTombstones })
    const [cluster, a, b, c] = await startVirtualCluster(3, { ...nodeOptions, deletionsMax })
    const keys = Array.from({ length: 1.5 * deletionsMax }, (_, number) => `CF/${number}`)
    for (const key of keys) void c.node.set(db, key, '0170')
    await waitUntil(cluster, () => a.node.snapshot(db).size === keys.length, 10_000, 100)
    await c.stop()
    const backup = new Map(c.disk)
    for (const [index, key] of keys.entries()) {
      void a.node.unset(db, key)
      if (index % 1000 === 0) await cluster.pass(10)
    }
    await cluster.pass(60_000)
    for (let round = 0; round < 2; round += 1) {
      c.disk.clear()
      for (const [name, value] of backup) c.disk.set(name, value)
      await c.start()
      await cluster.pass(10_000)
      expect([a, b, c].map(({ node }) => node.list(db).length)).toEqual([0, 0, 0])
      await c.stop()
    }
  })
})

describe('a lasting value survives (invariant 13)', () => {
  test('the expiry of the value that it replaced behind a partition', async () => {
    const [cluster, a, b, c] = await startVirtualCluster(3, nodeOptions)
    await a.node.set(db, 'CF/104', 'brief', { ttlMs: 30_000 })
    await cluster.pass(1000)
    cluster.hub.partition([b.name])
    await b.node.set(db, 'CF/104', 'for good')
    await cluster.pass(60_000)
    cluster.hub.heal()
    await cluster.pass(5000)
    expect(valuesOn([a, b, c])).toEqual(['for good', 'for good', 'for good'])
  })

  test('the expiry of the value that it replaced, whose author boots first', async () => {
    const [cluster, a, b, c] = await startVirtualCluster(3, nodeOptions)
    await a.node.set(db, 'CF/104', 'brief', { ttlMs: 30_000 })
    await cluster.pass(1000)
    for (const server of [a, c]) server.kill()
    await b.node.set(db, 'CF/104', 'for good')
    b.kill()
    for (const server of [a, b]) {
      await cluster.pass(60_000)
      await server.start()
    }
    await cluster.pass(5000)
    expect(valuesOn([a, b])).toEqual(['for good', 'for good'])
  })

  test('when all servers but one lose their disks', async () => {
    const [cluster, a, b, c] = await startVirtualCluster(3, nodeOptions)
    await b.node.set(db, 'CF/104', '0170')
    await cluster.pass(1000)
    for (const server of [a, b, c]) server.kill()
    for (const server of [b, c]) server.disk.clear()
    for (const server of [b, c, a]) {
      await server.start()
      await cluster.pass(10_000)
    }
    expect(valuesOn([a, b, c])).toEqual(['0170', '0170', '0170'])
  })
})

describe('a lasting value with a time to live or an abort signal', () => {
  test.for([
    [db, 'dies'],
    ['notes', 'restarts'],
  ])(
    'expires everywhere in %s, although its author %s (invariant 12)',
    async ([channel = '', authorFate]) => {
      const [cluster, a, b, c] = await startVirtualCluster(3, nodeOptions)
      await a.node.set(channel, 'CF/104', 'brief', { ttlMs: 30_000 })
      await cluster.pass(1000)
      a.kill()
      if (authorFate === 'restarts') await a.start()
      await cluster.pass(28_000)
      expect(valuesOn([b, c], channel)).toEqual(['brief', 'brief'])
      const published = b.node.stats()['own_entries']
      await cluster.pass(1100)
      expect([valuesOn([b, c], channel), b.node.stats()['own_entries']]).toEqual([
        [undefined, undefined],
        published,
      ])
    },
  )

  test('is shown for its 30 s whether clocks are ahead, behind or jump', async () => {
    const [cluster, a, b, c] = await startVirtualCluster(3, nodeOptions)
    ;[b.clockOffsetMs, c.clockOffsetMs] = [300_000, -300_000]
    await a.node.set(db, 'CF/104', 'brief', { ttlMs: 30_000 })
    const expiryWallMs = cluster.clock.wallMs() + 30_000
    await cluster.pass(10_000)
    a.kill()
    a.clockOffsetMs = 2 * dayMs
    await a.start()
    const [late] = await cluster.add(1, { channels: [db] })
    late.clockOffsetMs = 600_000
    await cluster.pass(19_500)
    for (const { node, clockOffsetMs } of cluster.servers) {
      const expiresAt = expect.closeTo(expiryWallMs + clockOffsetMs, -2.5)
      expect(node.list(db)).toEqual([{ key: 'CF/104', value: 'brief', expiresAt }])
      expect(node.explain(db, 'CF/104')).toMatchObject({ expiresAt, entries: [{ expiresAt }] })
    }
    await cluster.pass(1000)
    expect(valuesOn(cluster.servers)).toEqual([...allUndefined, undefined])
    // The expired value must stay hidden, even on a server that restarts alone with its clock set
    // back.
    for (const server of cluster.servers) server.kill()
    b.clockOffsetMs -= 20_000
    await b.start()
    expect(valuesOn([b])).toEqual([undefined])
  })

  test('is withdrawn by the next start of its author if it has a signal, even without persistence', async () => {
    const [cluster, a, b, c] = await startVirtualCluster(3, nodeOptions)
    await a.node.set(notes, 'CF/104', 'bound', { signal: new AbortController().signal })
    await cluster.pass(5000)
    a.kill()
    await cluster.pass(5000)
    expect(valuesOn([b, c], 'notes')).toEqual(['bound', 'bound'])
    await a.start()
    await cluster.pass(3000)
    expect(valuesOn([a, b, c], 'notes')).toEqual(allUndefined)
  })

  test('is withdrawn by the next start of its author if it has a signal and a time to live', async () => {
    const [cluster, a, b, c] = await startVirtualCluster(3, nodeOptions)
    await a.node.set(db, 'CF/104', 'bound', { signal: new AbortController().signal, ttlMs: dayMs })
    await cluster.pass(5000)
    a.kill()
    await cluster.pass(5000)
    expect(valuesOn([b, c])).toEqual(['bound', 'bound'])
    await a.start()
    await cluster.pass(3000)
    expect(valuesOn([a, b, c])).toEqual(allUndefined)
  })
})

describe('the values of a departed server', () => {
  test.for([db, 'notes'])(
    'are relayed by a head office without the channel %s',
    async (channel) => {
      const cluster = new FaithfulCluster({ seed: 1 })
      for (const name of ['server2', 'server3']) cluster.hub.line([name], { nat: true })
      await cluster.add(1, { channels: ['device_state'] })
      const options = { channels: [db, notes], peers: ['server1'] }
      const [first] = await cluster.add(1, options)
      await first.node.set(channel, 'CF/104', '0170')
      await cluster.pass(5000)
      await first.stop()
      const [second] = await cluster.add(1, options)
      await cluster.letRun(second.node.settled())
      expect(valuesOn([second], channel)).toEqual(['0170'])
    },
  )

  test.for(['server3', entityIdOf(3)])(
    'are deleted from mailboxes by forget %s, even after a restart of the caller',
    async (name) => {
      const [cluster, a, b, c] = await startVirtualCluster(3, nodeOptions)
      await c.node.set('mwi', '100@default', { newMessages: 1, oldMessages: 0 })
      await cluster.pass(2000)
      c.kill()
      await cluster.pass(5000)
      await a.stop()
      await a.start()
      await cluster.pass(5000)
      expect(await a.node.forget(name)).toBe(true)
      await cluster.pass(2000)
      for (const { node } of [a, b]) {
        expect(node.list('mwi')).toEqual([])
        expect(await cluster.letRun(node.check())).toMatchObject({ agreed: true })
      }
    },
  )
})

describe('a cluster with an earlier release', () => {
  test.for(supportedReleases)(
    'converges on values, deletions and expiries with %s',
    async (release) => {
      const [cluster, a, b, old] = await startVirtualCluster(3, {
        ...nodeOptions,
        channels: ['mwi'],
      })
      await old.stop()
      old.release = await libraryOf(release)
      await old.start()
      const counts = { newMessages: 1, oldMessages: 0 }
      for (let number = 0; number < 900; number += 1) {
        void [a, b, old][number % 3]!.node.set('mwi', `${number}@default`, counts)
      }
      // Create a three-way tie: every server writes this mailbox with time 0, which marks a first
      // report from Asterisk.
      for (const [newMessages, { node }] of [old, b, a].entries()) {
        void node.set('mwi', 'tie@default', { ...counts, newMessages }, { time: 0 })
      }
      await a.node.set('mwi', 'brief@default', counts, { ttlMs: 5000 })
      await cluster.pass(2000)
      await b.stop()
      await Promise.all([a.node.unset('mwi', '2@default'), old.node.unset('mwi', '0@default')])
      await cluster.pass(20_000)
      expect(old.node.list('mwi')).toEqual(a.node.list('mwi'))
      expect(a.node.list('mwi')).toHaveLength(899)
      const bytesReceived = (): number =>
        a.node.stats()['bytes_in']! + old.node.stats()['bytes_in']!
      const before = bytesReceived()
      await cluster.pass(60_000)
      // The departed server's values alone take 30 kB, so this limit shows that they are not being
      // sent again.
      expect(bytesReceived() - before).toBeLessThan(20_000)
    },
  )
})
