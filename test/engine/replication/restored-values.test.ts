/** Tests the lasting values that a server wrote before it restarted. */
import { hash } from 'node:crypto'
import { defineChannel } from 'lampfield'
import type { VirtualServer } from 'lampfield/testing'
import { describe, expect, test } from 'vitest'
import { addServers, FaithfulCluster, startVirtualCluster } from '../../support/virtual-cluster.ts'

const db = 'shared_db'
const options = { channels: ['device_state', 'mwi', db] } as const

async function restart(server: VirtualServer): Promise<void> {
  await server.stop()
  await server.start()
}

const recordsOf = ({ disk }: VirtualServer, key: string): [string, unknown][] =>
  [...disk].filter(([name]) => name.endsWith(`/${key}`))

describe('a lasting value that a restarted server has written', () => {
  test('is not in its feed, but still counts as its own', async () => {
    const [cluster, server, other] = await startVirtualCluster(2, options)
    await server.node.set(db, 'desk/1', 'Ann')
    await other.node.set(db, 'desk/2', 'Bob')
    await restart(server)
    await cluster.pass(5000)

    expect(server.node.stats()['own_entries']).toBe(0)
    expect([server.node.own(db, 'desk/1'), server.node.own(db, 'desk/2')]).toEqual([
      'Ann',
      undefined,
    ])
    expect([...other.node.entries(db, '*', { server: server.name })]).toMatchObject([
      { key: 'desk/1', value: 'Ann', name: server.name, status: 'alive', counted: true },
    ])
  })

  test('reaches a server that has missed it', async () => {
    const [cluster, server, other] = await startVirtualCluster(2, options)
    await other.stop()
    await server.node.set(db, 'desk/1', 'Ann')
    server.kill()
    await Promise.all([server.start(), other.start()])
    await cluster.pass(5000)

    expect(other.node.get(db, 'desk/1')).toBe('Ann')
  })

  test('is not sent back by a branch that still holds the old feed', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const link = cluster.hub.line(['server3'], { roundTripMs: 600, nat: true })
    const [server, other, branch] = await addServers(cluster, 3, {
      ...options,
      peers: ['server1', 'server2'],
    })
    await cluster.pass(15_000)
    for (let number = 0; number < 1000; number += 1) {
      void server.node.set(db, `file/${number}`, hash('sha512', String(number)))
    }
    await cluster.pass(10_000)

    const bytesBefore = link.bytes
    await server.stop({ returnMs: 15_000 })
    await server.start()
    await server.node.set('device_state', 'PJSIP/100', 'RINGING')
    await cluster.waitFor(() => other.node.get('device_state', 'PJSIP/100') === 'RINGING')
    await cluster.letRun(other.node.check())
    await cluster.pass(5000)

    expect(branch.node.get('device_state', 'PJSIP/100')).toBe('RINGING')
    // The values take 64 kB, even when compressed.
    expect(link.bytes - bytesBefore).toBeLessThan(64_000)
  })

  test('keeps its record on disk until another server replaces it', async () => {
    const [cluster, server, other] = await startVirtualCluster(2, options)
    await server.node.set(db, 'desk/1', 'Ann')
    const records = recordsOf(server, 'desk/1')
    await restart(server)
    await cluster.pass(5000)
    expect(recordsOf(server, 'desk/1')).toEqual(records)

    await other.node.set(db, 'desk/1', 'Bob')
    await cluster.pass(1000)
    expect(recordsOf(server, 'desk/1').map(([name]) => name)).toEqual([`newest/${db}/desk/1`])

    await other.stop()
    await restart(server)
    expect(server.node.get(db, 'desk/1')).toBe('Bob')
  })

  test('survives if its channel stops being lasting', async () => {
    const value = (candidate: unknown): candidate is string => typeof candidate === 'string'
    const notes = defineChannel({ name: 'notes', value, persistent: true })
    const [, server] = await startVirtualCluster(1, { channels: [{ ...notes, lasting: true }] })
    await server.node.set('notes', 'door', 'open')
    await restart(server)

    Object.assign(server.options, { channels: [notes] })
    await restart(server)
    expect(server.node.get('notes', 'door')).toBe('open')
  })

  test('is published again if it is a report, even one that has lost', async () => {
    const [cluster, server, other] = await startVirtualCluster(2, options)
    await server.node.set('mwi', '100@default', { newMessages: 1, oldMessages: 0 })
    await cluster.pass(1000)
    await other.node.set('mwi', '100@default', { newMessages: 2, oldMessages: 0 })
    await restart(server)
    await cluster.pass(5000)

    expect([...other.node.entries('mwi', '*', { server: server.name })]).toMatchObject([
      { value: { newMessages: 1, oldMessages: 0 }, counted: false },
    ])
  })
})
