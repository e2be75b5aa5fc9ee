/** Tests a node that receives changes faster than it can apply them. */
import { describe, expect, test, vi } from 'vitest'
import { FaithfulCluster } from '../../support/virtual-cluster.ts'
import { waitUntilAllAlive, waitUntil } from '../../support/virtual-wait.ts'

async function startIdleNodes(count: number) {
  const cluster = new FaithfulCluster({ seed: 1 })
  const servers = await cluster.add(count)
  await waitUntilAllAlive(cluster)
  await cluster.pass(5300)
  return [cluster, ...servers] as const
}

/**
 * Simulated duration of one step of work, long enough that the node yields at every opportunity.
 */
const stepMs = 8

const phones = (count: number, first = 0): string[] =>
  Array.from({ length: count }, (_, number) => `PJSIP/${first + number}`)

describe('a node with a backlog', () => {
  test('yields to other work between messages', async () => {
    const [cluster, writer, reader] = await startIdleNodes(2)
    const publishSpy = vi.spyOn(writer!.network, 'publish').mockImplementation(() => {})
    for (const phone of phones(20_000)) void writer!.node.set('device_state', phone, 'INUSE')
    await cluster.pass(1)
    // Deliver all messages in one turn of the event loop, as a socket does with the data it has
    // buffered.
    for (const [data] of publishSpy.mock.calls) {
      reader!.network.handlers!.onMessage(data, writer!.network.peer)
    }
    expect(reader!.node.list('device_state').length).toBeLessThanOrEqual(2000)
    await cluster.pass(300)
    expect(reader!.node.list('device_state')).toHaveLength(20_000)
  })

  test('applies a burst in order without fetching it again', async () => {
    const [cluster, writer, quick, slow] = await startIdleNodes(3)
    const bytesIn = (): number[] => [quick!, slow!].map(({ node }) => node.stats()['bytes_in']!)
    const before = bytesIn()
    const reported: string[] = []
    slow!.node.addEventListener('change', ({ detail }) => void reported.push(detail.key))
    // The node reads its clock every 25 keys, so this charges it one step for 500 keys.
    slow!.workMs = stepMs / 20
    for (const phone of phones(20_000)) void writer!.node.set('device_state', phone, 'INUSE')
    await waitUntil(cluster, () => reported.length >= 20_000, 5000)
    expect(reported).toEqual(phones(20_000))
    const [quickBytes, slowBytes] = bytesIn().map((bytes, index) => bytes - before[index]!)
    expect(slowBytes! / quickBytes!).toBeLessThan(1.1)
  })

  test('fetches what overflowed its inbox', async () => {
    const [cluster, writer, slow] = await startIdleNodes(2)
    const publishSpy = vi.spyOn(writer!.network, 'publish').mockImplementation(() => {})
    for (const phone of phones(100)) {
      void writer!.node.set('device_state', phone, 'INUSE')
      await cluster.pass(10)
    }
    const messages = publishSpy.mock.calls.map(([data]) => data)
    expect(messages).toHaveLength(100)
    const requests = vi.spyOn(slow!.network, 'request')
    for (const [index, data] of messages.entries()) {
      // Make the node yield while it applies the first message, so that the others pile up in its
      // inbox.
      slow!.workMs = index === 0 ? stepMs : 0
      slow!.network.handlers!.onMessage(data, writer!.network.peer)
    }
    await waitUntil(cluster, () => slow!.node.list('device_state').length === 100, 500)
    expect(requests).toHaveBeenCalled()
  })

  test('keeps the lasting values that a server set just before it stopped', async () => {
    const [cluster, writer, slow] = await startIdleNodes(2)
    slow!.workMs = stepMs
    for (const phone of phones(5000)) void writer!.node.set('device_state', phone, 'INUSE')
    void writer!.node.set('mwi', '100@default', { newMessages: 1, oldMessages: 0 })
    await cluster.pass(0)
    await writer!.stop()
    await cluster.pass(10)
    slow!.workMs = 0
    await cluster.pass(5000)
    expect(slow!.node.get('mwi', '100@default')).toEqual({ newMessages: 1, oldMessages: 0 })
    expect(slow!.node.list('device_state')).toHaveLength(0)
  })
})
