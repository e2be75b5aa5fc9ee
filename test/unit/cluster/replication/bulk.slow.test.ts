/** Bulk writes across WAN links. */
import { VirtualCluster, type LineOptions, type VirtualServer } from 'lampfield/testing'
import { describe, expect, test } from 'vitest'

async function startSites(options: LineOptions) {
  const cluster = new VirtualCluster({ seed: 1 })
  const channels = ['shared_db', 'device_state']
  const line = cluster.hub.line(['server2'], options)
  const [office] = (await cluster.add(1, { channels })) as [VirtualServer]
  const [branch] = (await cluster.add(1, { channels, peers: ['server1'] })) as [VirtualServer]
  await cluster.pass(15_000)
  return { cluster, line, office, branch }
}

const valuesOf = (count: number): [key: string, value: string][] =>
  Array.from({ length: count }, (_, index) => [
    `cidname/0171${5_000_000 + 17 * index}`,
    `Customer ${(index * 7919) % 100_000}`,
  ])

/** Writes as an import does, and returns how long that took. */
async function write({ cluster, node }: VirtualServer, values: readonly [string, string][]) {
  const beganAt = cluster.clock.now()
  for (let first = 0; first < values.length; first += 500) {
    for (const [key, value] of values.slice(first, first + 500)) {
      void node.set('shared_db', key, value)
    }
    await cluster.pass(5)
    await cluster.letRun(node.drain())
  }
  return cluster.clock.now() - beganAt
}

describe('a bulk write over a WAN link', () => {
  test('sends 50,000 values compressed at 2 Mbit/s, and delays no lamp by 1 s', async () => {
    const { cluster, line, office, branch } = await startSites({ kbitPerSecond: 2000, nat: true })
    const { clock } = cluster
    const unseen = new Map<string, number>()
    let longestMs = 0
    const ring = (): void => {
      const device = `PJSIP/${clock.now()}`
      unseen.set(device, clock.now())
      void office.node.set('device_state', device, 'RINGING')
      clock.after(200, ring)
    }
    branch.node.addEventListener('change', ({ detail: { key } }) => {
      longestMs = Math.max(longestMs, clock.now() - (unseen.get(key) ?? Infinity))
      unseen.delete(key)
    })
    ring()

    const values = valuesOf(50_000)
    const bytesBefore = line.bytes
    await write(office, values)
    await cluster.pass(1000)

    expect(branch.node.list('shared_db')).toHaveLength(values.length)
    expect(unseen.size).toBeLessThan(2)
    expect(longestMs).toBeLessThan(1000)
    expect(line.bytes - bytesBefore).toBeLessThan(values.join('\n').length)
  })

  test('waits only once for a neighbour whose link is down', async () => {
    const { cluster, line, office, branch } = await startSites({ nat: true })
    line.isOut = true
    expect(await write(office, valuesOf(5000))).toBeLessThan(3500)

    line.isOut = false
    await cluster.pass(30_000)
    expect(branch.node.list('shared_db')).toHaveLength(5000)
  })
})
