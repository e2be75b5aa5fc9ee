/** Tests how a sync response is read from a real stream. */
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { setImmediate } from 'node:timers/promises'
import { gossipsub } from '@chainsafe/libp2p-gossipsub'
import type { Stream } from '@libp2p/interface'
import { afterEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import { systemClock } from '../../../src/engine/basics/clock.ts'
import { silentLog } from '../../../src/engine/basics/log.ts'
import { createIdentity } from '../../../src/engine/network/identity.ts'
import { createLibp2pNode, type Libp2pNode } from '../../../src/engine/libp2p/libp2p-node.ts'
import { limits } from '../../../src/engine/network/limits.ts'
import { maxFrameBytes } from '../../../src/engine/network/network.ts'
import { sendSyncRequest, serveSyncRequest } from '../../../src/engine/libp2p/sync-streams.ts'
import { Telemetry } from '../../../src/engine/basics/telemetry.ts'

afterEach(() => {
  vi.restoreAllMocks()
})

async function startNode(): Promise<Libp2pNode> {
  const node = await createLibp2pNode({
    identity: createIdentity(),
    listen: ['/ip4/127.0.0.1/tcp/0'],
    pubsub: gossipsub(),
    mdns: undefined,
    gater: {},
    privateNetwork: { protect: async (socket) => socket },
    telemetry: new Telemetry(silentLog, systemClock),
  })
  onTestFinished(() => node.stop())
  await node.start()
  return node
}

interface Response {
  readonly parts: number
  readonly partBytes: number
  /** How long the reader takes for each part. */
  readonly partMs?: number
  /** How long the response takes to arrive. */
  readonly delayMs?: number
  /** How long the rest of each turn of the event loop takes. */
  readonly turnMs?: number
}

/** Reads a response that has arrived as a whole. The clock moves only as `Response` says. */
async function countPartsPerTurn(response: Response): Promise<number[]> {
  const { parts, partBytes, partMs = 0, delayMs = 0, turnMs = 0 } = response
  const client = await startNode()
  const server = await startNode()
  const connection = await client.dial(server.getMultiaddrs())

  let now = performance.now()
  vi.spyOn(performance, 'now').mockImplementation(() => now)
  await server.handle('/sync', (stream) =>
    serveSyncRequest(stream, () => {
      now += delayMs
      return Array.from({ length: parts }, () => randomBytes(partBytes))
    }),
  )

  const counts: number[] = []
  let isNewTurn = true
  for await (const part of sendSyncRequest(connection, '/sync', Buffer.from('all'))) {
    expect(part).toHaveLength(partBytes)
    if (counts.length === 0) {
      const isArriving = (): boolean =>
        connection.streams.some(
          ({ protocol, remoteWriteStatus }) =>
            protocol === '/sync' && remoteWriteStatus !== 'closed',
        )
      await expect.poll(isArriving, { interval: 5 }).toBe(false)
    }

    if (isNewTurn) {
      isNewTurn = false
      counts.push(0)
      void setImmediate().then(() => {
        isNewTurn = true
        now += turnMs
      })
    }
    counts[counts.length - 1]! += 1
    now += partMs
  }
  return counts
}

test('a sync response arrives in small frames, also once its window is full', async () => {
  const [client, server] = [await startNode(), await startNode()]
  const connection = await client.dial(server.getMultiaddrs())
  const parts = Array.from({ length: 4 }, () => randomBytes(200_000))
  await server.handle('/sync', (stream) => serveSyncRequest(stream, () => parts))

  const stream = await connection.newStream('/sync')
  const frameSizes: number[] = []
  stream.addEventListener('message', ({ data }) => frameSizes.push(data.byteLength))
  stream.send(Uint8Array.of(1, 0))
  await once(stream, 'remoteCloseWrite')

  expect(frameSizes.reduce((sum, bytes) => sum + bytes)).toBeGreaterThan(800_000)
  expect(Math.max(...frameSizes)).toBe(maxFrameBytes)
})

describe('reading a sync response', () => {
  test('yields once for each 16 kB, however many parts they hold', async () => {
    expect(await countPartsPerTurn({ parts: 60, partBytes: 1000 })).toEqual([17, 17, 17, 9])
  })

  test('yields after 16 ms if small parts are slow to apply', async () => {
    expect(await countPartsPerTurn({ parts: 10, partBytes: 100, partMs: 5 })).toEqual([4, 4, 2])
  })

  test('gets half of the time of a busy event loop, but still yields for each 16 kB', async () => {
    const busy = { parts: 30, partMs: 5, turnMs: 48 }
    expect(await countPartsPerTurn({ ...busy, partBytes: 100 })).toEqual([4, 10, 10, 6])
    expect(await countPartsPerTurn({ ...busy, partBytes: 2000 })).toEqual([4, 9, 9, 8])
  })

  test('does not yield within a short response that was slow to arrive', async () => {
    expect(await countPartsPerTurn({ parts: 10, partBytes: 100, delayMs: 50 })).toEqual([10])
  })

  test('waits for a part that takes longer than the timeout, while its bytes arrive', async () => {
    const [client, server] = [await startNode(), await startNode()]
    const connection = await client.dial(server.getMultiaddrs())
    let response: Stream | undefined
    await server.handle('/sync', (stream) => {
      stream.addEventListener('message', () => (response = stream))
    })

    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] })
    onTestFinished(() => void vi.useRealTimers())
    const firstPart = sendSyncRequest(connection, '/sync', Buffer.from('all')).next()
    while (response === undefined) await setImmediate()

    const incoming = connection.streams.find(({ protocol }) => protocol === '/sync')!
    for (const byte of [3, ...Buffer.from('abc')]) {
      vi.advanceTimersByTime(0.6 * limits.stepTimeoutMs)
      response.send(Uint8Array.of(byte))
      await once(incoming, 'message')
      await setImmediate()
    }
    expect(String(Buffer.from((await firstPart).value))).toBe('abc')
  })
})
