import {
  chownSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  renameSync,
  statSync,
  symlinkSync,
} from 'node:fs'
import { cp, lchown } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { openLevelStorage } from '../../../src/engine/storage/level-storage.ts'
import { cli } from '../../support/cli.ts'
import { makeTempDirectory } from '../../support/machine.ts'

vi.mock('node:fs/promises', async (importOriginal) => {
  const original = await importOriginal<typeof import('node:fs/promises')>()
  return { ...original, cp: vi.fn(original.cp), lchown: vi.fn(original.lchown) }
})

const directory = makeTempDirectory()
const log = { debug() {}, info() {}, warn() {}, error() {} }

async function openDataDirectory() {
  const parent = mkdtempSync(join(directory, 'server-'))
  const dataDirectory = join(parent, 'data')
  const storage = await openLevelStorage(join(dataDirectory, 'store'), log)
  onTestFinished(() => storage.close())
  await storage.read()

  const backUp = (name: string) => cli(['backup', join(parent, name), '--data-dir', dataDirectory])
  return { parent, dataDirectory, storage, backUp }
}

describe('lampfield backup', () => {
  test('is sound if the store is compacted during the copy', async () => {
    const { parent, dataDirectory, storage, backUp } = await openDataDirectory()
    const store = join(dataDirectory, 'store')
    await storage.write('before', 'saved')

    // The directory is listed before the compaction, and the manifest is read after it.
    vi.mocked(cp).mockImplementationOnce(async (source, target, options) => {
      await cp(source, target, options)
      const listedFiles = readdirSync(store)
      // LevelDB moves its log into a table once the log has 4 MB.
      await storage.write('large', 'x'.repeat(5_000_000))
      await storage.write('during', 'saved')
      await expect
        .poll(() => listedFiles.every((file) => existsSync(join(store, file))))
        .toBe(false)

      const manifest = listedFiles.find((file) => file.startsWith('MANIFEST-'))!
      await cp(join(store, manifest), join(String(target), 'store', manifest))
    })
    expect(await backUp('copy')).toMatchObject({ code: 0, err: '' })

    const copy = await openLevelStorage(join(parent, 'copy/store'), log)
    onTestFinished(() => copy.close())
    expect([...(await copy.read()).keys()]).toEqual(['before', 'during', 'large'])
    expect(copy.loss).toBeUndefined()
  })

  test.runIf(process.getuid?.() === 0)(
    'makes a private copy for the user of the node',
    async () => {
      const { parent, dataDirectory, backUp } = await openDataDirectory()
      chownSync(dataDirectory, 4001, 4002)

      await backUp('copy')

      expect(statSync(join(parent, 'copy'))).toMatchObject({ uid: 4001, gid: 4002, mode: 0o40700 })
      expect(statSync(join(parent, 'copy/store/CURRENT'))).toMatchObject({ uid: 4001, gid: 4002 })
    },
  )

  test.runIf(process.getuid?.() === 0)('keeps a copy whose owner cannot be changed', async () => {
    const { parent, dataDirectory, backUp } = await openDataDirectory()
    chownSync(dataDirectory, 4001, 4002)
    vi.mocked(lchown).mockRejectedValue(Object.assign(new Error('refused'), { code: 'EPERM' }))
    onTestFinished(() => void vi.mocked(lchown).mockReset())

    expect(await backUp('copy')).toMatchObject({
      code: 0,
      err: expect.stringContaining('has another owner'),
    })
    expect(existsSync(join(parent, 'copy/store/CURRENT'))).toBe(true)
  })

  test('skips lost+found, which only root can read', async () => {
    const { parent, dataDirectory, backUp } = await openDataDirectory()
    mkdirSync(join(dataDirectory, 'lost+found'), { mode: 0o000 })

    expect(await backUp('copy')).toMatchObject({ code: 0, err: '' })
    expect(readdirSync(join(parent, 'copy'))).toEqual(['store'])
  })

  test('gives the copy its name only when it is complete', async () => {
    const { parent, backUp } = await openDataDirectory()
    let existsDuringCopy: boolean | undefined
    vi.mocked(cp).mockImplementationOnce(async (source, target, options) => {
      await cp(source, target, options)
      existsDuringCopy = existsSync(join(parent, 'copy'))
    })

    await backUp('copy/')

    expect(existsDuringCopy).toBe(false)
    expect(readdirSync(parent)).toEqual(['copy', 'data'])
  })

  test('overwrites nothing', async () => {
    const { dataDirectory, backUp } = await openDataDirectory()

    expect(await backUp('data')).toMatchObject({ code: 1, err: expect.stringContaining('exists') })
    expect(readdirSync(dataDirectory)).toEqual(['store'])
  })

  test.each(['data/copy', 'data/backups/copy', 'link/copy'])(
    'refuses %s, which is inside the data directory',
    async (name) => {
      const { parent, dataDirectory, backUp } = await openDataDirectory()
      symlinkSync(dataDirectory, join(parent, 'link'))

      expect(await backUp(name)).toMatchObject({
        code: 1,
        err: expect.stringContaining(`give a path outside ${dataDirectory}`),
      })
      expect(readdirSync(dataDirectory)).toEqual(['store'])
    },
  )

  test('accepts a directory whose name begins with that of the data directory', async () => {
    const { parent, backUp } = await openDataDirectory()
    mkdirSync(join(parent, 'data-backups'))

    expect(await backUp('data-backups/copy')).toMatchObject({ code: 0, err: '' })
  })

  test('refuses a store that is a symbolic link, instead of copying only the link', async () => {
    const { parent, dataDirectory, backUp } = await openDataDirectory()
    renameSync(join(dataDirectory, 'store'), join(parent, 'other-disk'))
    symlinkSync(join(parent, 'other-disk'), join(dataDirectory, 'store'))

    expect(await backUp('copy')).toMatchObject({
      code: 1,
      err: expect.stringContaining('store is a symbolic link'),
    })
    expect(existsSync(join(parent, 'copy'))).toBe(false)
  })

  test('leaves no partial copy', async () => {
    const { parent, backUp } = await openDataDirectory()
    vi.mocked(cp).mockImplementationOnce(async (source, target, options) => {
      await cp(source, target, options)
      throw new Error('no space left on device')
    })

    expect(await backUp('copy')).toMatchObject({
      code: 1,
      err: expect.stringContaining('no backup was made: no space left'),
    })
    expect(readdirSync(parent)).toEqual(['data'])
  })

  test('refuses a directory that has no data, instead of making an empty backup', async () => {
    const target = join(directory, 'copy')

    expect(await cli(['backup', target, '--data-dir', directory])).toMatchObject({
      code: 1,
      err: expect.stringContaining("no node's data"),
    })
    expect(existsSync(target)).toBe(false)
  })
})
