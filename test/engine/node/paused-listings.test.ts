/** Checks listings whose reader pauses, as the HTTP API does, while the cluster changes. */
import type { Node } from 'lampfield'
import { describe, expect, test } from 'vitest'
import { startVirtualCluster } from '../../support/virtual-cluster.ts'

const keys = Array.from({ length: 20 }, (_, index) => `PJSIP/${index + 10}`)
const channels = ['device_state', 'shared_db'] as const

async function setAll(node: Node, channel: string, value: string): Promise<void> {
  for (const key of keys) await node.set(channel, key, value)
}

/** Returns the sorted keys of a listing that pauses after five entries. */
async function listWithPause(node: Node, channel: string, pause: () => Promise<unknown>) {
  const listed: string[] = []
  for (const { key, counted } of node.entries(channel)) {
    if (counted) listed.push(key)
    if (listed.length === 5) await pause()
  }
  return listed.sort()
}

describe.for(channels)('a listing of %s has each key once', (channel) => {
  test('while its own server changes them', async () => {
    const [cluster, { node }] = await startVirtualCluster(1, { channels })
    await setAll(node, channel, 'INUSE')
    await cluster.pass(100)

    expect(await listWithPause(node, channel, () => setAll(node, channel, 'BUSY'))).toEqual(keys)
  })

  test('while their server compacts its feed', async () => {
    const [cluster, reader, writer] = await startVirtualCluster(2, { channels })
    await setAll(writer.node, channel, 'INUSE')
    await cluster.pass(100)

    const listed = await listWithPause(reader.node, channel, async () => {
      for (let round = 0; round < 20; round += 1) {
        await setAll(writer.node, channel, round % 2 === 0 ? 'BUSY' : 'INUSE')
        await cluster.pass(50)
      }
    })

    expect(listed).toEqual(keys)
  })

  test('while they move to another server', async () => {
    const [cluster, reader, from] = await startVirtualCluster(2, { channels })
    await setAll(from.node, channel, 'INUSE')
    await cluster.pass(100)

    const listed = await listWithPause(reader.node, channel, async () => {
      await setAll(reader.node, channel, 'BUSY')
      await from.stop()
      await cluster.pass(5000)
    })

    expect(listed).toEqual(keys)
  })

  test('while their server restarts', async () => {
    const [cluster, reader, writer] = await startVirtualCluster(2, { channels })
    await setAll(writer.node, channel, 'INUSE')
    await cluster.pass(100)

    const listed = await listWithPause(reader.node, channel, async () => {
      await writer.stop({ returnMs: 10_000 })
      await writer.start({ prepare: () => setAll(writer.node, channel, 'BUSY') })
      await cluster.pass(5000)
    })

    expect(listed).toEqual(keys)
  })
})

test('a listing has the entries of a server that restarts, if another has the same keys', async () => {
  const [cluster, reader, writer] = await startVirtualCluster(2)
  for (const { node } of [reader, writer]) await setAll(node, 'device_state', 'INUSE')
  await cluster.pass(100)

  const listed = await listWithPause(reader.node, 'device_state', async () => {
    await writer.stop({ returnMs: 10_000 })
    await writer.start({ prepare: () => setAll(writer.node, 'device_state', 'BUSY') })
    await cluster.pass(5000)
  })

  expect(listed).toEqual([...keys, ...keys].sort())
})
