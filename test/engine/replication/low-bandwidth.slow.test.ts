/**
 * Checks that device states still arrive promptly during an import, over slow links that the
 * importing node does not recognise as WAN links.
 */
import type { VirtualServer } from 'lampfield/testing'
import { describe, expect, test } from 'vitest'
import { FaithfulCluster } from '../../support/virtual-cluster.ts'

const channels = ['shared_db', 'device_state']
const valueCount = 10_000

/**
 * Imports values in batches and changes one device state after each batch. Returns the longest time
 * that a state took to reach `watcher`.
 */
async function measureMaxStateDelayMs(
  { cluster, node }: VirtualServer,
  watcher: VirtualServer,
): Promise<number> {
  await cluster.pass(15_000)
  const delays: number[] = []
  watcher.node.addEventListener(
    'change',
    ({ detail: { key } }) => delays.push(cluster.clock.now() - Number(key.split('/')[1])),
    { channel: 'device_state' },
  )

  for (let number = 1; number <= valueCount; number += 1) {
    void node.set(
      'shared_db',
      `cidname/0171${5_000_000 + 17 * number}`,
      `Customer ${number * 7919}`,
    )
    if (number % 500 > 0) continue

    await cluster.pass(5)
    void node.set('device_state', `PJSIP/${cluster.clock.now()}`, 'RINGING')
    await cluster.letRun(node.drain())
  }
  await cluster.waitFor(() => delays.length === valueCount / 500, 60_000)
  return Math.max(...delays)
}

describe('drain()', () => {
  test('resolves when its node stops while a neighbour is silent', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    cluster.hub.line(['server2'], { roundTripMs: 80 })
    const [office] = await cluster.add(2, { channels, peers: ['server1'] })
    await cluster.pass(5000)
    cluster.hub.partition(['server1'])

    await office.node.set('shared_db', 'a/1', 'x')
    const drained = office.node.drain().then(() => 'drained')
    await office.stop({ handOverMs: 0 })
    expect(await Promise.race([drained, cluster.pass(1)])).toBe('drained')
  })

  test('lets device states arrive within a second at 2 Mbit/s with a round trip of 1 ms', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    cluster.hub.line(['server2'], { roundTripMs: 1, kbitPerSecond: 2000 })
    const [office, branch] = await cluster.add(2, { channels, peers: ['server1'] })

    expect(await measureMaxStateDelayMs(office, branch)).toBeLessThan(1000)
  })

  test('lets device states reach a branch behind a relay within a second at 512 kbit/s', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    cluster.hub.line(['server3'], { kbitPerSecond: 512, nat: true })
    cluster.hub.firewall('server3', 'server2')
    const [, importer, branch] = await cluster.add(3, { channels, peers: ['server1'] })

    expect(await measureMaxStateDelayMs(importer, branch)).toBeLessThan(1000)
  })

  test.for([0, 1, 3])(
    'needs no virtual time on a simulated LAN, %i ms after the last call',
    async (pauseMs) => {
      const cluster = new FaithfulCluster({ seed: 1 })
      const [importer, other] = await cluster.add(2, { channels })
      await cluster.pass(5000)

      for (let number = 1; number <= 1500; number += 1) {
        void importer.node.set('shared_db', `desk/${number}`, 'x')
        if (number % 500 > 0) continue

        await importer.node.drain()
        if (pauseMs > 0) await cluster.pass(pauseMs)
      }
      await cluster.waitFor(() => other.node.list('shared_db').length === 1500)
    },
  )

  test('does not wait for a neighbour on the LAN that keeps up', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    cluster.hub.line(['server1'], { roundTripMs: 0.2, kbitPerSecond: 1_000_000 })
    const [importer] = await cluster.add(3, { channels, peers: ['server1'] })
    await cluster.pass(2000)

    for (let step = 0; step < 3; step += 1) {
      for (let number = 0; number < 500; number += 1) {
        void importer.node.set('shared_db', `desk/${step}-${number}`, 'x')
      }
      let isDrained = false
      void importer.node.drain().then(() => (isDrained = true))
      await cluster.pass(0)
      expect(isDrained).toBe(true)
      await cluster.pass(10)
    }
  })
})
