import { entityIdOf, type VirtualServer } from 'lampfield/testing'
import { describe, expect, test } from 'vitest'
import { defaultMaxTombstones } from '../../../src/engine/replication/lasting/lasting-values.ts'
import { sizeAtLevel } from '../../support/level.ts'
import { startVirtualCluster } from '../../support/virtual-cluster.ts'
import { waitUntil } from '../../support/virtual-wait.ts'

const nightDevice = 'Custom:night'
const mailbox = '200@default'

const nodeOptions = { latestDevices: ['Custom:night*'] }

const nightStateOn = ({ node }: VirtualServer): unknown => node.get('device_state', nightDevice)
const newMessagesOn = ({ node }: VirtualServer): unknown => node.get('mwi', mailbox)?.newMessages
const mailboxCounts = (newMessages: number): { newMessages: number; oldMessages: number } => ({
  newMessages,
  oldMessages: 0,
})

describe('a lasting value', () => {
  test('outlives its author without flicker, also for new servers', async () => {
    const [cluster, a, b, c] = await startVirtualCluster(3, nodeOptions)
    void a.node.set('device_state', nightDevice, 'INUSE')
    void a.node.set('mwi', mailbox, mailboxCounts(2))
    await cluster.pass(1000)
    const changes: unknown[] = []
    for (const { node } of [b, c]) {
      node.addEventListener('change', ({ detail }) => changes.push(detail))
    }
    a.kill()
    await cluster.pass(10_000)
    const [d] = await cluster.add(1, { latestDevices: ['Custom:night*'] })
    await cluster.pass(3000)
    for (const server of [b, c, d]) {
      expect([nightStateOn(server), newMessagesOn(server)]).toEqual(['INUSE', 2])
    }
    expect(changes).toEqual([])
    // Even a server that never met the dead author must list the entry under that author.
    expect([...d.node.entries('mwi')]).toEqual([
      expect.objectContaining({ entity: entityIdOf(1), value: mailboxCounts(2), status: 'dead' }),
    ])
    expect(d.node.explain('mwi', mailbox).entries).toEqual([...d.node.entries('mwi')])
    void c.node.set('device_state', nightDevice, 'NOT_INUSE')
    void c.node.set('mwi', mailbox, mailboxCounts(0))
    await cluster.pass(3000)
    await a.start()
    await cluster.pass(10_000)
    for (const server of cluster.servers) {
      expect([nightStateOn(server), newMessagesOn(server)]).toEqual(['NOT_INUSE', 0])
    }
  })

  test.each([0, 600_000, -600_000])(
    'is replaced by a later write behind a partition, with a clock offset of %i ms',
    async (offsetMs) => {
      const [cluster, a, b, c] = await startVirtualCluster(3, nodeOptions)
      a.clockOffsetMs = offsetMs
      void a.node.set('device_state', nightDevice, 'INUSE')
      void a.node.set('mwi', mailbox, mailboxCounts(1))
      await cluster.pass(1000)
      cluster.hub.partition(['server1'])
      await cluster.pass(15_000)
      void b.node.set('device_state', nightDevice, 'NOT_INUSE')
      void b.node.set('mwi', mailbox, mailboxCounts(0))
      await cluster.pass(1000)
      cluster.hub.heal()
      await cluster.pass(15_000)
      for (const server of [a, b, c]) {
        expect([nightStateOn(server), newMessagesOn(server)]).toEqual(['NOT_INUSE', 0])
      }
    },
  )

  test('survives a restart of the whole cluster, even if its author never returns', async () => {
    const [cluster, a, b, c] = await startVirtualCluster(3, nodeOptions)
    void b.node.set('device_state', nightDevice, 'INUSE')
    await cluster.pass(100)
    void a.node.set('device_state', nightDevice, 'NOT_INUSE')
    void a.node.set('mwi', mailbox, mailboxCounts(3))
    await cluster.pass(1000)
    for (const server of [a, b, c]) server.kill({ power: true })
    await cluster.pass(60_000)
    await b.start()
    expect([nightStateOn(b), newMessagesOn(b)]).toEqual(['NOT_INUSE', 3])
    await c.start()
    await cluster.pass(20_000)
    for (const server of [b, c]) {
      expect([nightStateOn(server), newMessagesOn(server)]).toEqual(['NOT_INUSE', 3])
    }
  })

  test('stays deleted when its author returns', async () => {
    const [cluster, a, b, c] = await startVirtualCluster(3, nodeOptions)
    void a.node.set('device_state', nightDevice, 'INUSE')
    await cluster.pass(1000)
    a.kill()
    await cluster.pass(10_000)
    expect(await b.node.unset('device_state', nightDevice)).toBe(true)
    expect(await b.node.unset('device_state', nightDevice)).toBe(false)
    await cluster.pass(1000)
    expect([nightStateOn(b), nightStateOn(c)]).toEqual([undefined, undefined])
    await a.start()
    await cluster.pass(10_000)
    for (const server of [a, b, c]) {
      expect(nightStateOn(server)).toBeUndefined()
      expect(server.node.list('device_state')).toEqual([])
    }
    // After a minute, each disk holds only the tombstone for the key.
    await cluster.pass(62_000)
    for (const { node, disk } of [a, b, c]) {
      const records = [...disk].flatMap(([name, record]) =>
        name.includes(nightDevice) ? [(record as unknown[])[0]] : [],
      )
      expect([node.stats()['own_entries'], records]).toEqual([0, [null]])
    }
  })

  test('crosses a healed partition after its author has died', async () => {
    const [cluster, a, b, c, d] = await startVirtualCluster(4, nodeOptions)
    cluster.hub.partition(['server1', 'server2'], ['server3', 'server4'])
    await cluster.pass(10_000)
    void a.node.set('mwi', mailbox, mailboxCounts(1))
    await cluster.pass(1000)
    a.kill()
    await cluster.pass(60_000)
    expect([b, c, d].map(newMessagesOn)).toEqual([1, undefined, undefined])
    cluster.hub.heal()
    // Cut server4 off from server2, so that the value can reach it only through server3.
    cluster.hub.cut('server2', 'server4')
    await waitUntil(cluster, () => newMessagesOn(c) === 1, 15_000)
    await waitUntil(cluster, () => newMessagesOn(d) === 1, 200)
  })

  test('reaches all servers if only one got it before its author died', async () => {
    const [cluster, a, ...others] = await startVirtualCluster(8, nodeOptions)
    await cluster.pass(20_000)
    for (const { name } of others.slice(1)) cluster.hub.cut('server1', name)
    void a.node.set('device_state', nightDevice, 'INUSE')
    await cluster.pass(20)
    a.kill({ power: true })
    expect(others.filter((server) => nightStateOn(server) === 'INUSE')).toHaveLength(1)
    await waitUntil(cluster, () => others.every((server) => nightStateOn(server) === 'INUSE'), 4000)
  })

  test('is persisted again by an author that lost its disk', async () => {
    const [cluster, a, b] = await startVirtualCluster(2, nodeOptions)
    void a.node.set('device_state', nightDevice, 'INUSE')
    await cluster.pass(1000)
    a.kill()
    await cluster.pass(5000)
    a.disk.clear()
    await a.start()
    await cluster.pass(5000)
    for (const server of [a, b]) server.kill()
    await a.start()
    expect(nightStateOn(a)).toBe('INUSE')
  })

  test('causes no more traffic after many keys were deleted across a partition (invariant 7)', async () => {
    const deletionsMax = sizeAtLevel({ gate: 1000, full: defaultMaxTombstones })
    const [cluster, ...servers] = await startVirtualCluster(3, { ...nodeOptions, deletionsMax })
    cluster.hub.partition(['server1'])
    for (let number = 0; number < 0.8 * deletionsMax; number += 1) {
      for (const { name, node } of servers) {
        void node.set('mwi', `${number}@${name}`, mailboxCounts(1))
        void node.unset('mwi', `${number}@${name}`)
      }
      if (number % 100 === 0) await cluster.pass(100)
    }
    cluster.hub.heal()
    await cluster.pass(30_000)
    const bytesReceived = (): number => servers[0].node.stats()['bytes_in']!
    const before = bytesReceived()
    await cluster.pass(20_000)
    expect(bytesReceived() - before).toBeLessThan(20_000)
    for (const { node, disk } of servers) {
      expect(node.list('mwi')).toEqual([])
      expect(disk.size).toBeLessThan(deletionsMax + 100)
    }
  })

  test('converges when an author that lost its disk reuses its timestamp', async () => {
    const [cluster, a, b] = await startVirtualCluster(2, nodeOptions)
    // Time 0 is the timestamp that a first report from Asterisk gets, so the same author can use it
    // twice.
    void a.node.set('device_state', nightDevice, 'NOT_INUSE', { time: 0 })
    await cluster.pass(1000)
    a.kill()
    a.disk.clear()
    await a.start({
      prepare: () => a.node.set('device_state', nightDevice, 'INUSE', { time: 0 }),
    })
    await cluster.pass(15_000)
    expect([a, b].map(nightStateOn)).toEqual(['NOT_INUSE', 'NOT_INUSE'])
    for (const server of [a, b]) server.kill()
    await a.start()
    expect(nightStateOn(a)).toBe('NOT_INUSE')
  })
})
