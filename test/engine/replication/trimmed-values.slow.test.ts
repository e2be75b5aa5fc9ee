/** Tests the shared values that a running server has trimmed from its feed. */
import { hash } from 'node:crypto'
import { defineChannel } from 'lampfield'
import type { VirtualServer } from 'lampfield/testing'
import { describe, expect, test } from 'vitest'
import { lastRelease, libraryOf } from '../../support/releases.ts'
import { addServers, FaithfulCluster, startVirtualCluster } from '../../support/virtual-cluster.ts'

const db = 'shared_db'
const options = { channels: ['device_state', 'mwi', db] } as const
/** So many values take 4 s on the link of `startSites`. */
const valueCount = 1500
const trimMs = 12_000

function writeValues({ node }: VirtualServer, channel = db): void {
  for (let number = 0; number < valueCount; number += 1) {
    void node.set(channel, `file/${number}`, hash('sha256', String(number)))
  }
}

async function startSites() {
  const cluster = new FaithfulCluster({ seed: 1 })
  const link = cluster.hub.line(['server2', 'server3'], { roundTripMs: 40, kbitPerSecond: 128 })
  const [office] = await addServers(cluster, 1, options)
  const [branch] = await addServers(cluster, 1, { ...options, peers: ['server1'] })
  await cluster.pass(15_000)
  return { cluster, link, office, branch }
}

describe('a trimmed value', () => {
  test('stays the entry of its server, without an event', async () => {
    const [cluster, server, other] = await startVirtualCluster(2, {
      ...options,
      storage: undefined,
    })
    const binding = new AbortController()
    await server.node.set(db, 'call/1', 'Ann', { signal: binding.signal })
    await server.node.set('mwi', '100@default', { newMessages: 1, oldMessages: 0 })
    writeValues(server)
    await cluster.pass(1000)

    const events: unknown[] = []
    other.node.addEventListener('entry', ({ detail }) => events.push(detail))
    await cluster.pass(trimMs)
    expect(server.node.stats()['own_entries']).toBe(1)
    expect(events).toEqual([])
    expect(server.node.own(db, 'call/1')).toBe('Ann')
    expect([...other.node.entries(db, '*', { server: server.name })]).toHaveLength(valueCount + 1)

    binding.abort()
    await cluster.waitFor(() => other.node.get(db, 'call/1') === undefined, 100)
  })

  test('has an entry event when it expires, or when another server deletes it', async () => {
    const [cluster, server, other] = await startVirtualCluster(2, options)
    const entries = new Set<string>()
    other.node.addEventListener('entry', ({ detail: { key, entity, value } }) => {
      if (value === undefined) entries.delete(`${entity} ${key}`)
      else entries.add(`${entity} ${key}`)
    })
    await server.node.set(db, 'visitor/1', 'Ann', { ttlMs: 2 * trimMs })
    writeValues(server)
    await cluster.pass(trimMs)
    expect(server.node.stats()['own_entries']).toBe(0)
    expect(entries.size).toBe(valueCount + 1)

    await other.node.unset(db, 'file/0')
    await cluster.pass(trimMs + 1000)
    expect(entries.size).toBe(valueCount - 1)
  })

  test('does not hold up the next write, even if its server is killed at once', async () => {
    const { cluster, office, branch } = await startSites()
    writeValues(office)
    await cluster.until(() => office.node.stats()['own_entries'] === 0, 30_000, 1)

    await office.node.set(db, 'office/mode', 'night')
    await cluster.pass(70)
    office.kill({ power: true })
    await cluster.waitFor(() => branch.node.get(db, 'office/mode') === 'night', 1000)
  })

  test('stays visible on a node of the last release, also after a downgrade', async () => {
    const [cluster, server, old] = await startVirtualCluster(2, options)
    const downgrade = async (each: VirtualServer): Promise<void> => {
      await each.stop()
      each.release = await libraryOf(lastRelease)
      await each.start()
    }
    await downgrade(old)
    const changes: unknown[] = []
    old.node.addEventListener('change', ({ detail }) => changes.push(detail))
    writeValues(server)
    await cluster.pass(trimMs)
    expect(server.node.stats()['own_entries']).toBe(0)
    expect(changes).toHaveLength(valueCount)
    expect((await cluster.letRun(old.node.check())).agreed).toBe(true)

    await old.stop()
    await downgrade(server)
    expect(server.node.list(db)).toHaveLength(valueCount)
  })

  test('does not wait for a server that was reinstalled under its name', async () => {
    const [cluster, server, former] = await startVirtualCluster(2, options)
    await cluster.pass(3000)
    await former.stop()
    await addServers(cluster, 1, { ...options, name: former.name })
    writeValues(server)

    await cluster.waitFor(() => server.node.stats()['own_entries'] === 0, 2 * trimMs)
  })

  test('does not hold up the lamps of a branch that reboots', async () => {
    const { cluster, office, branch } = await startSites()
    writeValues(office)
    await office.node.set('device_state', 'PJSIP/100', 'RINGING')
    await cluster.pass(trimMs)

    await branch.stop()
    await branch.start()
    await cluster.waitFor(() => branch.node.get('device_state', 'PJSIP/100') === 'RINGING', 1500)
  })
})

describe('a feed is not trimmed', () => {
  test('until a server that was cut off has fetched it', async () => {
    const { cluster, link, office } = await startSites()
    link.isOut = true
    writeValues(office)
    await cluster.pass(30_000)
    expect(office.node.stats()['own_entries']).toBe(valueCount)

    link.isOut = false
    await cluster.waitFor(() => office.node.stats()['own_entries'] === 0, 30_000)
  })

  test('while its node has met no other server', async () => {
    const [cluster, server] = await startVirtualCluster(1, options)
    writeValues(server)
    await cluster.pass(trimMs)

    expect(server.node.stats()['own_entries']).toBe(valueCount)
  })

  test('while a server is missing since before the restart of its node', async () => {
    const [cluster, server, , absent] = await startVirtualCluster(3, options)
    await cluster.pass(3000)
    absent.kill({ power: true })
    await cluster.pass(5000)
    await server.stop()
    await server.start()
    writeValues(server)
    await cluster.pass(2 * trimMs)

    expect(server.node.stats()['own_entries']).toBe(valueCount)
  })

  test('until a server that was shut down has returned', async () => {
    const [cluster, server, , absent] = await startVirtualCluster(3, options)
    await cluster.pass(3000)
    await absent.stop()
    writeValues(server)
    await cluster.pass(10 * trimMs)
    expect(server.node.stats()['own_entries']).toBe(valueCount)

    await absent.start()
    await cluster.waitFor(() => server.node.stats()['own_entries'] === 0, 2 * trimMs)
  })

  test('for the channel of an application', async () => {
    const value = (candidate: unknown): candidate is string => typeof candidate === 'string'
    const notes = defineChannel({ name: 'notes', value, lasting: true })
    const [cluster, server] = await startVirtualCluster(2, { channels: [notes] })
    writeValues(server, 'notes')
    await cluster.pass(trimMs)

    expect(server.node.stats()['own_entries']).toBe(valueCount)
  })
})
