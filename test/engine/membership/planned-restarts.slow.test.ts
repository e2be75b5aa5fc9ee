import { defineChannel, isFiniteNumber, type NodeOptions } from 'lampfield'
import { describe, expect, test, vi } from 'vitest'
import { silentLog } from '../../../src/engine/basics/log.ts'
import { LampfieldError } from '../../../src/engine/model/error.ts'
import { failSyncs } from '../../support/sync-faults.ts'
import { addServers, FaithfulCluster } from '../../support/virtual-cluster.ts'

const levels = defineChannel({
  name: 'levels',
  value: isFiniteNumber,
  lasting: true,
  persistent: (key) => key.startsWith('saved'),
})

async function startWriterAndReader(writerOptions: NodeOptions = {}) {
  const warn = vi.fn()
  const cluster = new FaithfulCluster({ seed: 1 })
  const log = { ...silentLog, warn }
  const [writer] = await addServers(cluster, 1, { channels: [levels], log, ...writerOptions })
  const [reader] = await addServers(cluster, 1, { channels: [levels] })
  await cluster.pass(5000)
  return { cluster, writer, reader, warn }
}

describe('a planned restart during an outage', () => {
  describe.for([
    ['a key that is not persistent', 'volatile', {}],
    ['a value that is not kept', 'saved', { kept: false }],
  ] as const)('after a write of %s', ([, key, options]) => {
    test('hands the value off when the outage ends', async () => {
      const { cluster, writer, reader, warn } = await startWriterAndReader()
      cluster.hub.cut(writer.name, reader.name)
      cluster.clock.after(1000, () => cluster.hub.heal())
      await writer.node.set(levels, key, 1, options)

      await writer.stop({ returnMs: 15_000 })
      await writer.start()
      await cluster.pass(5000)

      expect(reader.node.get(levels, key)).toBe(1)
      expect(warn).not.toHaveBeenCalled()
    })

    test('warns that the value may be lost if the outage continues', async () => {
      const { cluster, writer, reader, warn } = await startWriterAndReader()
      cluster.hub.cut(writer.name, reader.name)
      await writer.node.set(levels, key, 1, options)

      await writer.stop({ returnMs: 15_000 })

      expect(warn).toHaveBeenCalledWith(expect.stringContaining('may be lost'), { lostWrites: 1 })
    })
  })

  test('warns that a value may be lost if the disk has refused it', async () => {
    const write = vi.fn(async () => {})
    const storage = async () => ({ read: async () => new Map(), write, close: async () => {} })
    const { cluster, writer, reader, warn } = await startWriterAndReader({ storage })
    cluster.hub.cut(writer.name, reader.name)
    write.mockRejectedValue(new LampfieldError('not-kept', 'the disk is full'))
    await expect(writer.node.set(levels, 'saved', 1)).rejects.toThrow('the disk is full')

    await writer.stop({ returnMs: 15_000 })

    expect(warn).toHaveBeenCalledWith(expect.stringContaining('may be lost'), { lostWrites: 1 })
  })

  test('skips the handoff if each write is either acknowledged or persisted', async () => {
    const { cluster, writer, warn } = await startWriterAndReader()
    await writer.node.set(levels, 'volatile', 1)
    await cluster.letRun(writer.node.settled())
    failSyncs(writer)
    await writer.node.set(levels, 'saved', 2)

    await writer.stop({ returnMs: 15_000 })

    expect(warn).not.toHaveBeenCalled()
  })
})

describe('a server that does not return from a planned restart', () => {
  test('is dropped on time although another site heard its goodbye late', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const wanLink = cluster.hub.line(['server3'])
    const [writer, reader] = await addServers(cluster, 2)
    await addServers(cluster, 1, { peers: [writer.name, reader.name] })
    await writer.node.set('device_state', 'PJSIP/alice', 'INUSE')
    await cluster.pass(15_000)
    const dueAt = cluster.clock.now() + 15_000

    // The other site later passes the goodbye on in its syncs with the reader.
    wanLink.delayMs = 3000
    cluster.clock.after(1000, () => (wanLink.delayMs = 0))
    await writer.stop({ returnMs: 15_000 })

    await cluster.pass(dueAt - 250 - cluster.clock.now())
    expect(reader.node.get('device_state', 'PJSIP/alice')).toBe('INUSE')
    await cluster.pass(500)
    expect(reader.node.get('device_state', 'PJSIP/alice')).toBeUndefined()
  })

  test('is not dropped early by a new node that first hears of it from a stalled relay', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const { hub, clock } = cluster
    hub.line(['server3'])
    const [writer, neighbour] = await addServers(cluster, 2)
    const [relay] = await addServers(cluster, 1, { peers: [writer.name, neighbour.name] })
    await writer.node.set('device_state', 'PJSIP/alice', 'INUSE')
    await cluster.pass(15_000)

    // The relay dates the goodbye from the start of its stall.
    hub.pause(relay.name)
    await cluster.pass(10_000)
    clock.after(100, () => hub.resume(relay.name))
    const dueAt = clock.now() + 15_000
    await writer.stop({ returnMs: 15_000 })
    await cluster.pass(500)

    hub.cut('server4', neighbour.name)
    clock.after(800, () => hub.heal())
    const [newcomer] = await addServers(cluster, 1, { peers: [relay.name, neighbour.name] })
    await cluster.pass(dueAt - 250 - clock.now())
    expect(newcomer.node.get('device_state', 'PJSIP/alice')).toBe('INUSE')
  })
})

describe('a planned restart of a node without storage', () => {
  const withoutStorage = { storage: undefined, channels: ['device_state'] } as const
  const temporary = { ...withoutStorage, entityId: undefined }

  test('warns that the node needs dataDirectory or entityId', async () => {
    const { writer, warn } = await startWriterAndReader(temporary)

    await writer.stop({ returnMs: 15_000 })

    expect(warn).toHaveBeenCalledExactlyOnceWith(expect.stringMatching(/dataDirectory or entityId/))
  })

  test('does not warn if the node has the option entityId', async () => {
    const { writer, warn } = await startWriterAndReader(withoutStorage)

    await writer.stop({ returnMs: 15_000 })

    expect(warn).not.toHaveBeenCalled()
  })

  test('does not warn if the application has called useEntity', async () => {
    const { writer, warn } = await startWriterAndReader(temporary)
    await writer.node.useEntity('02:00:00:00:00:99')

    await writer.stop({ returnMs: 15_000 })

    expect(warn).not.toHaveBeenCalled()
  })
})
