/**
 * Measures the cost of lasting values in bytes and records. Sync traffic must depend only on what
 * differs, and memory and disk use only on the live values.
 */
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { defineChannel } from 'lampfield'
import { entityIdOf, type VirtualCluster, type VirtualServer } from 'lampfield/testing'
import { describe, expect, test } from 'vitest'
import { defaultMaxTombstones } from '../../../src/engine/replication/lasting/lasting-values.ts'
import { fullTest } from '../../support/full-level.ts'
import { atFullLevel, roundsAtLevel, sizeAtLevel } from '../../support/level.ts'
import { addServers, FaithfulCluster } from '../../support/virtual-cluster.ts'
import { waitUntilAllAlive, waitUntil } from '../../support/virtual-wait.ts'

const db = 'shared_db'
const bytesIn = (servers: readonly VirtualServer[]): number =>
  servers.reduce((sum, { node }) => sum + node.stats()['bytes_in']!, 0)
const diskBytesOf = ({ disk }: VirtualServer): number => JSON.stringify([...disk]).length

async function writeValues(
  cluster: VirtualCluster,
  { node }: VirtualServer,
  channel: string,
  count: number,
): Promise<void> {
  for (let number = 0; number < count; number += 1) {
    void node.set(channel, `name/${number}`, 'value')
    if (number % 1000 === 0) await cluster.pass(50)
  }
  await cluster.pass(5000)
}

describe('the sync of lasting values', () => {
  const valueCount = sizeAtLevel({ gate: 20_000, full: 100_000 })

  test(`transfers one bucket of a few kB for one changed value among ${valueCount}`, async () => {
    let validations = 0
    const notes = defineChannel({
      name: 'notes',
      value: (value): value is string => (validations += 1) > 0 && value !== 0,
      lasting: true,
    })
    const cluster = new FaithfulCluster({ seed: 1 })
    const [a, b, c] = await addServers(cluster, 3, { channels: [notes] })
    await writeValues(cluster, c, 'notes', valueCount)
    cluster.hub.partition([b.name])
    await c.node.set(notes, 'name/7', 'changed')
    await cluster.pass(100)
    await c.stop()
    await cluster.pass(10_000)
    const [before, validationsBefore] = [bytesIn([b]), validations]
    cluster.hub.heal()
    await waitUntil(cluster, () => b.node.get(notes, 'name/7') === 'changed', 5000)
    expect(bytesIn([b]) - before).toBeLessThan(8000)
    expect(validations - validationsBefore).toBeLessThan(100)
    expect(await cluster.letRun(a.node.check())).toMatchObject({
      members: expect.arrayContaining([expect.objectContaining({ verdict: 'agrees' })]),
    })
  })

  test.for([...atFullLevel(0), 100])(
    'adds little traffic for the values of a departed server, at a round trip of %i ms',
    async (roundTripMs) => {
      const measureTraffic = async (count: number): Promise<number> => {
        const cluster = new FaithfulCluster({ seed: 1 })
        if (roundTripMs > 0) cluster.hub.line(['server2'], { roundTripMs })
        const [a, b, c] = await addServers(cluster, 3, { channels: [db], peers: ['server1'] })
        await writeValues(cluster, c, db, count)
        await c.stop()
        const before = bytesIn([a, b])
        for (let change = 0; change < 3000; change += 1) {
          void a.node.set(db, `busy/${change % 50}`, `${change}`)
          await cluster.pass(20)
        }
        return bytesIn([a, b]) - before
      }
      expect(await measureTraffic(20_000)).toBeLessThan(1.5 * (await measureTraffic(0)))
    },
  )
})

/** Returns the heap size after a forced garbage collection. */
function heapBytes(): number {
  setFlagsFromString('--expose-gc')
  runInNewContext('gc')()
  return process.memoryUsage().heapUsed
}

/**
 * Number of keys to create and delete. `NAMES=1000000` runs a larger test, which takes a few
 * minutes.
 */
const keyCount = Number(process.env['NAMES'] ?? sizeAtLevel({ gate: 35_000, full: 150_000 }))
const deletionsMax = sizeAtLevel({ gate: 1000, full: defaultMaxTombstones })
/** After this many keys, the node holds as many tombstones as it ever will. */
const warmUpCount = 5 * deletionsMax
const incarnationCount = roundsAtLevel(10_000)

describe('memory and disk (invariant 7)', () => {
  fullTest('release the old segment after a compaction', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const [{ node }] = await addServers(cluster, 1)
    async function setDevices(count: number, state: 'INUSE' | 'RINGING'): Promise<void> {
      for (let number = 0; number < count; number += 1) {
        void node.set('device_state', `PJSIP/${number}`, state)
      }
      await cluster.pass(90_000)
    }

    const emptyBytes = heapBytes()
    await setDevices(50_000, 'INUSE')
    const filledBytes = heapBytes() - emptyBytes

    // Overwrite enough values to trigger a compaction, which starts when overwritten values
    // outnumber live ones.
    await setDevices(50_000, 'RINGING')
    await setDevices(5000, 'INUSE')
    expect(heapBytes() - emptyBytes).toBeLessThan(1.4 * filledBytes)
  })

  test.for([
    { workload: 'come and go', keyOf: (change: number) => `Call/${change}`, isUnset: true },
    ...atFullLevel({
      workload: 'are overwritten',
      keyOf: (change: number) => `PJSIP/${change % 200}`,
      isUnset: false,
    }),
  ])(
    'stay flat on a writer and a reader while device states $workload',
    async ({ keyOf, isUnset }) => {
      const cluster = new FaithfulCluster({ seed: 1 })
      const [writer, reader] = await addServers(cluster, 2)
      await waitUntilAllAlive(cluster)

      const changesPerStage = 20_000
      async function heapAfterStage(stage: number): Promise<number> {
        for (let batch = 0; batch < changesPerStage / 200; batch += 1) {
          const first = stage * changesPerStage + batch * 200
          const keys = Array.from({ length: 200 }, (_, index) => keyOf(first + index))
          const state = batch % 2 === 0 ? 'INUSE' : 'RINGING'
          for (const key of keys) void writer.node.set('device_state', key, state)
          await cluster.pass(50)
          expect(reader.node.get('device_state', keys.at(-1)!)).toBe(state)
          for (const key of isUnset ? keys : []) void writer.node.unset('device_state', key)
        }
        await cluster.pass(65_000)
        return heapBytes()
      }

      const warmBytes = await heapAfterStage(0)
      expect(((await heapAfterStage(1)) - warmBytes) / changesPerStage).toBeLessThan(50)
    },
  )

  fullTest('grow by about 300 bytes for each past writer, as the manual says', async () => {
    const writerCount = 50_000
    const cluster = new FaithfulCluster({ seed: 1 })
    const [server] = await addServers(cluster, 1, { channels: [db] })
    await server.stop()
    for (let number = 0; number < writerCount; number += 1) {
      const writer = `021122334455${String(number).padStart(11, '0')}`
      server.disk.set(`retired/${db}/${writer}/1`, [writer, 1, 1])
    }

    const stoppedBytes = heapBytes()
    await server.start()
    await cluster.pass(5000)

    const bytesPerWriter = (heapBytes() - stoppedBytes) / writerCount
    expect(bytesPerWriter).toBeGreaterThan(100)
    expect(bytesPerWriter).toBeLessThan(330)
  })

  test(`stay flat while ${keyCount} keys come and go`, { timeout: 30 * keyCount }, async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const [server] = await addServers(cluster, 1, { channels: [db], deletionsMax })
    const sizes: (readonly [heap: number, disk: number])[] = []
    for (let number = 1; number <= keyCount; number += 1) {
      void server.node.set(db, `call/${number}`, 'x')
      if (number > 100) void server.node.unset(db, `call/${number - 100}`)
      if (number % 500 === 0) await cluster.pass(100)
      if (number !== warmUpCount && number !== keyCount) continue
      await cluster.pass(65_000)
      sizes.push([heapBytes(), diskBytesOf(server)])
    }
    expect(server.disk.size).toBeLessThan(deletionsMax + 200)
    expect(sizes[1]![0] - sizes[0]![0]).toBeLessThan(50 * (keyCount - warmUpCount))
    expect(sizes[1]![1]).toBeLessThan(1.05 * sizes[0]![1])
  })

  test(`grow by less than 100 bytes for each of ${incarnationCount} incarnations of another server`, async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const [reader, writer] = await addServers(cluster, 2, { channels: [db] })
    await waitUntilAllAlive(cluster)
    for (let incarnation = 0; incarnation < incarnationCount; incarnation += 1) {
      // Restarts are slow because each one reads the whole disk. After the first few, change the
      // entity ID instead, which creates a new writer just as a restart does.
      if (incarnation < roundsAtLevel(300)) await writer.stop().then(() => writer.start())
      else await writer.node.useEntity(entityIdOf(incarnation))
      for (const value of ['first', 'second']) {
        await writer.node.set(db, 'desk/1', `${value} ${incarnation}`)
      }
      if (incarnation % 20 === 0) await cluster.pass(100)
    }
    await cluster.pass(10_000)
    expect(reader.node.get(db, 'desk/1')).toBe(`second ${incarnationCount - 1}`)
    expect([...reader.disk.keys()].filter((name) => name.startsWith('retired/'))).toHaveLength(
      incarnationCount,
    )
    expect(diskBytesOf(reader)).toBeLessThan(100 * incarnationCount)
  })
})
