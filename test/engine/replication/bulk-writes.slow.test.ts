import type { LineOptions, VirtualServer } from 'lampfield/testing'
import { describe, expect, test } from 'vitest'
import { fullTest } from '../../support/full-level.ts'
import { addServers, FaithfulCluster } from '../../support/virtual-cluster.ts'

async function startSites(options: LineOptions) {
  const cluster = new FaithfulCluster({ seed: 1 })
  const channels = ['shared_db', 'device_state']
  const wanLink = cluster.hub.line(['server2'], options)
  const [office] = await addServers(cluster, 1, { channels })
  const [branch] = await addServers(cluster, 1, { channels, peers: ['server1'] })
  await cluster.pass(15_000)
  return { cluster, wanLink, office, branch }
}

const createValues = (count: number): [key: string, value: string][] =>
  Array.from({ length: count }, (_, index) => [
    `cidname/0171${5_000_000 + 17 * index}`,
    `Customer ${(index * 7919) % 100_000}`,
  ])

/**
 * Writes the values in batches of 500, as `db import` does, and returns the elapsed virtual time in
 * milliseconds.
 */
async function importValues({ cluster, node }: VirtualServer, values: readonly [string, string][]) {
  const startedAt = cluster.clock.now()
  for (let first = 0; first < values.length; first += 500) {
    for (const [key, value] of values.slice(first, first + 500)) {
      void node.set('shared_db', key, value)
    }
    await cluster.pass(5)
    await cluster.letRun(node.drain())
  }
  return cluster.clock.now() - startedAt
}

describe('a bulk write over a WAN link', () => {
  fullTest('sends 50,000 values compressed at 2 Mbit/s, and delays no lamp by 1 s', async () => {
    const { cluster, wanLink, office, branch } = await startSites({
      kbitPerSecond: 2000,
      nat: true,
    })
    const { clock } = cluster
    const pendingSince = new Map<string, number>()
    let maxDelayMs = 0
    const keepRinging = (): void => {
      const device = `PJSIP/${clock.now()}`
      pendingSince.set(device, clock.now())
      void office.node.set('device_state', device, 'RINGING')
      clock.after(200, keepRinging)
    }
    branch.node.addEventListener('change', ({ detail: { key } }) => {
      maxDelayMs = Math.max(maxDelayMs, clock.now() - (pendingSince.get(key) ?? Infinity))
      pendingSince.delete(key)
    })
    keepRinging()

    const values = createValues(50_000)
    const bytesBefore = wanLink.bytes
    await importValues(office, values)
    await cluster.pass(1000)

    expect(branch.node.list('shared_db')).toHaveLength(values.length)
    expect(pendingSince.size).toBeLessThan(2)
    expect(maxDelayMs).toBeLessThan(1000)
    expect(wanLink.bytes - bytesBefore).toBeLessThan(values.join('\n').length)
  })

  test('waits only once for a neighbour whose link is down', async () => {
    const { cluster, wanLink, office, branch } = await startSites({ nat: true })
    wanLink.isOut = true
    expect(await importValues(office, createValues(5000))).toBeLessThan(3500)

    wanLink.isOut = false
    await cluster.pass(30_000)
    expect(branch.node.list('shared_db')).toHaveLength(5000)
  })
})
