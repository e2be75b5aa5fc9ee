import { execFileSync } from 'node:child_process'
import {
  cpSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statfsSync,
  unlinkSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { ClassicLevel } from 'classic-level'
import { createNode, type Node } from 'lampfield'
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import { silentLog } from '../../../src/engine/basics/log.ts'
import { openLevelStorage } from '../../../src/engine/storage/level-storage.ts'
import { hasPrerequisites } from '../../support/machine.ts'
import { sleep } from '../../support/wait.ts'

let directory: string
let nodes: Node[]
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'lampfield-storage-'))
  nodes = []
})
afterEach(async () => {
  await Promise.all(nodes.map((node) => node.stop()))
  rmSync(directory, { recursive: true, force: true })
})

async function start(dataDirectory = directory): Promise<Node> {
  const node = createNode({ dataDirectory, mdns: false, listen: ['127.0.0.1:0'], heartbeatMs: 100 })
  await node.start()
  nodes.push(node)
  return node
}

/** Stops a node, and leaves its store as a crash would. */
async function crash(node: Node): Promise<void> {
  const store = join(directory, 'store')
  cpSync(store, `${store}.crashed`, { recursive: true })
  await node.stop()
  rmSync(store, { recursive: true })
  renameSync(`${store}.crashed`, store)
}

const writeAheadLogs = (): string[] =>
  readdirSync(join(directory, 'store'))
    .filter((file) => file.endsWith('.log'))
    .map((file) => join(directory, 'store', file))

const deleteLogFiles = (): void => writeAheadLogs().forEach((file) => unlinkSync(file))

describe('a node on a full disk', () => {
  test.runIf(hasPrerequisites('root', 'mount'))(
    'keeps changing states, and persists them once there is space',
    async () => {
      execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=2m', 'tmpfs', directory])
      try {
        const node = await start()
        const { bavail, bsize } = statfsSync(directory)
        writeFileSync(join(directory, 'filler'), Buffer.alloc(bavail * bsize))
        // Write many values, because the first few still fit into the last disk block of LevelDB's
        // log.
        const fill = async (): Promise<void> => {
          for (let number = 0; number < 100; number += 1) {
            await node.set('device_state', `Custom:${number}${'x'.repeat(400)}`, 'INUSE')
          }
        }
        await expect(fill()).rejects.toMatchObject({ code: 'not-kept' })
        await node.set('device_state', 'Custom:late', 'BUSY').catch(() => {})
        expect(node.get('device_state', 'Custom:late')).toBe('BUSY')
        await node.until(() => node.members()[0]!.alarms.length > 0)
        unlinkSync(join(directory, 'filler'))
        await node.until(() => node.members()[0]!.alarms.length === 0)
        await node.stop()
        const next = await start()
        expect(next.get('device_state', 'Custom:late')).toBe('BUSY')
        await next.stop()
      } finally {
        // Unmount lazily, because the node still has the file system open if the test has failed.
        execFileSync('umount', ['--lazy', directory])
      }
    },
  )

  test.runIf(hasPrerequisites('root', 'mount'))(
    'starts with its persisted states and an alarm',
    async () => {
      execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=2m', 'tmpfs', directory])
      try {
        const first = await start()
        const { entity } = first
        await first.set('device_state', 'Custom:kept', 'INUSE')
        await first.stop()
        // Delete LevelDB's diagnostic log first. Otherwise LevelDB would free some space when it
        // replaces that file at startup.
        rmSync(join(directory, 'store/LOG'))
        const { bavail, bsize } = statfsSync(directory)
        writeFileSync(join(directory, 'filler'), Buffer.alloc(bavail * bsize))
        const node = await start()
        expect([node.entity, node.get('device_state', 'Custom:kept')]).toEqual([entity, 'INUSE'])
        expect(node.members()[0]!.alarms).toEqual([expect.stringContaining('free some disk space')])
        await expect(node.unset('device_state', 'Custom:kept')).rejects.toMatchObject({
          code: 'not-kept',
        })
        await expect(node.set('device_state', 'Custom:late', 'BUSY')).rejects.toMatchObject({
          code: 'not-kept',
        })
        unlinkSync(join(directory, 'filler'))
        await node.until(() => node.members()[0]!.alarms.length === 0)
        await node.stop()
        const next = await start()
        expect(next.list('device_state')).toEqual([{ key: 'Custom:late', value: 'BUSY' }])
        await next.stop()
      } finally {
        execFileSync('umount', ['--lazy', directory])
      }
    },
  )
})

describe('a node without room for a copy of its store', () => {
  test('starts empty with an alarm, and has its states after the next start', async (t) => {
    const first = await start()
    await first.set('device_state', 'Custom:kept', 'INUSE')
    await first.stop()

    const openSpy = vi
      .spyOn(ClassicLevel.prototype, 'open')
      .mockRejectedValue(new Error('IO error: No space left on device'))
    t.onTestFinished(() => openSpy.mockRestore())
    const second = await start()
    expect(second.members()[0]!.alarms).toContainEqual(
      expect.stringContaining('could not be read, because the disk was full'),
    )

    openSpy.mockRestore()
    await second.set('device_state', 'Custom:late', 'BUSY')
    await second.stop()
    const third = await start()
    expect(third.list('device_state').map(({ key }) => key)).toEqual(['Custom:kept', 'Custom:late'])
    expect(third.members()[0]!.alarms).toEqual([])
  })
})

describe('the store', () => {
  test('persists the entity ID and only the Custom: states (invariant 8)', async () => {
    const first = await start()
    const { entity } = first
    await first.set('device_state', 'Custom:night', 'INUSE')
    await first.set('device_state', 'Custom:gone', 'INUSE')
    await first.unset('device_state', 'Custom:gone')
    await first.set('device_state', 'PJSIP/alice', 'INUSE')
    await first.stop()
    const second = await start()
    expect(second.entity).toBe(entity)
    expect(second.list('device_state')).toEqual([{ key: 'Custom:night', value: 'INUSE' }])
  })

  test('persists the last of several writes when the first is slow (invariant 8)', async (t) => {
    const first = await start()
    const level: { batch(...args: any[]): any } = ClassicLevel.prototype
    const { batch } = level
    const batchSpy = vi.spyOn(level, 'batch').mockImplementationOnce(function (this: unknown) {
      const chained = batch.call(this)
      const write = chained.write.bind(chained)
      chained.write = (options: unknown) => sleep(300).then(() => write(options))
      return chained
    })
    t.onTestFinished(() => batchSpy.mockRestore())

    const writes: Promise<void>[] = []
    for (const state of ['INUSE', 'BUSY', 'RINGING', 'ONHOLD', 'NOT_INUSE'] as const) {
      writes.push(first.set('device_state', 'Custom:door', state))
      await Promise.resolve()
    }
    await Promise.all(writes)
    await first.stop()
    expect((await start()).get('device_state', 'Custom:door')).toBe('NOT_INUSE')
  })

  test('refuses a second node, with the remedy', async () => {
    await start()
    const second = createNode({ dataDirectory: directory, mdns: false, listen: ['127.0.0.1:0'] })
    await expect(second.start()).rejects.toMatchObject({
      code: 'data-directory-in-use',
      message: expect.stringContaining('another data directory'),
    })
    expect(second.status).toBe('stopped')
  })

  test('is left untouched when it is reported as damaged', async () => {
    await (await start()).stop()
    const store = join(directory, 'store')
    unlinkSync(join(store, 'CURRENT'))
    const files = readdirSync(store)
    await expect(start()).rejects.toMatchObject({
      code: 'store-damaged',
      message: expect.stringContaining('restore a copy'),
    })
    expect(readdirSync(store)).toEqual(files)
  })

  test('of release 0.1 is reported as damaged at each start if its manifest is lost', async () => {
    mkdirSync(join(directory, 'store'))
    writeFileSync(join(directory, 'store/ACKNOWLEDGED'), '1')
    writeFileSync(join(directory, 'store/CURRENT'), 'MANIFEST-000002\n')

    await expect(start()).rejects.toMatchObject({ code: 'store-damaged' })
    await expect(start()).rejects.toMatchObject({ code: 'store-damaged' })
  })

  test('raises an alarm for a changed bit in its log, until the next start', async () => {
    const first = await start()
    for (const name of ['a', 'b', 'c']) await first.set('device_state', `Custom:${name}`, 'INUSE')
    await crash(first)
    const log = writeAheadLogs()[0]!
    const bytes = readFileSync(log)
    bytes[bytes.indexOf('Custom:b')]! ^= 1
    writeFileSync(log, bytes)
    const second = await start()
    expect(second.list('device_state').map(({ key }) => key)).toEqual(['Custom:a'])
    await second.set('device_state', 'Custom:b', 'INUSE')
    expect(second.members()[0]!.alarms).toEqual([
      expect.stringMatching(
        /store in .* was damaged, and \d+ bytes of its latest changes are lost/,
      ),
    ])
    await second.stop()
    expect((await start()).members()[0]!.alarms).toEqual([])
  })

  test.each(['before', 'after'])(
    'loses nothing if its *.log file is deleted %s a clean stop',
    async (moment) => {
      const first = await start()
      await first.set('device_state', 'Custom:door', 'INUSE')
      if (moment === 'before') deleteLogFiles()
      await first.stop()
      deleteLogFiles()

      const second = await start()
      expect(second.get('device_state', 'Custom:door')).toBe('INUSE')
      expect(second.members()[0]!.alarms).toEqual([])
    },
  )

  test('raises an alarm if its *.log file is missing after a crash', async () => {
    await (await start()).stop()
    const crashed = await start()
    await crashed.set('device_state', 'Custom:door', 'INUSE')
    await crash(crashed)
    deleteLogFiles()

    expect((await start()).members()[0]!.alarms).toEqual([
      expect.stringMatching(/lacks its \*\.log file, so its latest changes may be lost/),
    ])
  })

  test.skipIf(process.platform === 'win32').each(['in place of', 'over'])(
    'is intact if a backup was copied %s it before the node stopped',
    async (how) => {
      const store = join(directory, 'store')
      const first = await start()
      await first.set('device_state', 'Custom:door', 'INUSE')
      await first.stop()
      execFileSync('cp', ['-a', store, `${store}.backup`])

      const second = await start()
      if (how === 'in place of') rmSync(store, { recursive: true })
      execFileSync('cp', ['-a', `${store}.backup/.`, store])
      await second.stop()

      const third = await start()
      expect(third.get('device_state', 'Custom:door')).toBe('INUSE')
      expect(third.members()[0]!.alarms).toEqual([])
    },
  )

  test.skipIf(process.platform === 'win32')(
    'has the values of a backup if only its log was put back before the node stopped',
    async () => {
      const store = join(directory, 'store')
      const first = await start()
      await first.set('device_state', 'Custom:door', 'INUSE')
      const log = join(
        store,
        readdirSync(store).find((file) => file.endsWith('.log'))!,
      )
      cpSync(log, `${store}.backup`)
      await first.set('device_state', 'Custom:door', 'BUSY')

      // Like rsync, which replaces only the files that have changed.
      renameSync(`${store}.backup`, log)
      await first.stop()

      const second = await start()
      expect(second.get('device_state', 'Custom:door')).toBe('INUSE')
      expect(second.members()[0]!.alarms).toEqual([])
    },
  )

  test.skipIf(process.platform === 'win32')(
    'is new if it was emptied before the node stopped',
    async () => {
      const store = join(directory, 'store')
      const first = await start()
      await first.set('device_state', 'Custom:door', 'INUSE')
      for (const file of readdirSync(store)) unlinkSync(join(store, file))
      await first.stop()

      expect((await start()).list('device_state')).toEqual([])
    },
  )

  test('completes queued writes when it is closed', async () => {
    const storage = await openLevelStorage(join(directory, 'store'), silentLog)
    const first = storage.write('first', 1)
    await Promise.resolve()
    await Promise.all([first, storage.write('second', 2), storage.close()])
    const reopened = await openLevelStorage(join(directory, 'store'), silentLog)
    expect(Object.fromEntries(await reopened.read())).toEqual({ first: 1, second: 2 })
    await reopened.close()
  })
})
