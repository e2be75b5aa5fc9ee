/**
 * Tests starting a node on a real data directory, after a crash and while another node is using the
 * directory.
 */
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { promisify } from 'node:util'
import { Worker } from 'node:worker_threads'
import { createNode } from 'lampfield'
import { afterEach, describe, expect, test, vi } from 'vitest'
import { silentLog } from '../../../src/engine/basics/log.ts'
import { bundle } from '../../support/bundle.ts'
import { makeTempDirectory } from '../../support/machine.ts'
import { importLibrary } from '../../support/releases.ts'

const directory = makeTempDirectory()
const bundledLibrary = await bundle('src/index.ts')

const optionsFor = (dataDirectory = mkdtempSync(join(directory, 'data-'))) => ({
  dataDirectory,
  mdns: false,
  listen: ['127.0.0.1:0'],
})

/**
 * Creates a store that holds `Custom:door` in a LevelDB table file, and also returns the bytes of
 * that file.
 */
async function createPopulatedStore() {
  const options = optionsFor()
  const node = createNode(options)
  await node.start()
  await node.set('device_state', 'Custom:door', 'INUSE')
  await node.stop()
  await node.start()
  await node.stop()

  const store = join(options.dataDirectory, 'store')
  const table = readdirSync(store).find((file) => file.endsWith('.ldb'))!
  return { options, store, table: readFileSync(join(store, table)) }
}

afterEach(() => vi.unstubAllEnvs())

describe('invariant 18: a start after a crash', () => {
  test.for([0, 0.5])(
    'needs no temporary directory when %d of a table was written',
    async (fraction) => {
      const { options, store, table } = await createPopulatedStore()
      writeFileSync(join(store, '000099.ldb'), table.subarray(0, table.length * fraction))
      vi.stubEnv('TMPDIR', join(directory, 'missing'))

      await using node = createNode(options)
      await node.start()
      expect(node.get('device_state', 'Custom:door')).toBe('INUSE')
    },
  )

  test('opens the store with a warning if a suspect table cannot be tested', async () => {
    const { options, store, table } = await createPopulatedStore()
    // Zero the start of the table file: after a power failure, the end of an unfinished file can be
    // on disk while its beginning is not.
    writeFileSync(join(store, '000099.ldb'), table.fill(0, 0, 20))
    vi.stubEnv('NODE_OPTIONS', '--no-such-option')

    const warn = vi.fn()
    await using node = createNode({ ...options, log: { ...silentLog, warn } })
    await node.start()
    expect(node.get('device_state', 'Custom:door')).toBe('INUSE')
    expect(warn).toHaveBeenCalledWith(expect.stringContaining('could not be tested'))
  })

  test('succeeds when the crash interrupted the creation of the store', async () => {
    const options = optionsFor()
    mkdirSync(join(options.dataDirectory, 'store'))
    for (const file of ['LOG', 'LOCK', 'MANIFEST-000001', '000001.dbtmp']) {
      writeFileSync(join(options.dataDirectory, 'store', file), '')
    }

    await using node = createNode(options)
    await node.start()
    expect(node.status).toBe('running')
  })
})

describe('the lock of the data directory', () => {
  const tryStart = (node: ReturnType<typeof createNode>) =>
    node.start().then(
      () => node.stop(),
      (error) => error.code,
    )
  const startScriptFor = (data: string): string =>
    `import(${JSON.stringify(bundledLibrary)})` +
    `.then(({ createNode }) => createNode(${JSON.stringify(optionsFor(data))}))` +
    `.then(${String(tryStart)})`

  const attempts = {
    'the same library': (data: string) => tryStart(createNode(optionsFor(data))),
    'a second copy of the library': async (data: string) =>
      tryStart((await importLibrary(bundledLibrary)).createNode(optionsFor(data))),
    'a symbolic link'(data: string) {
      symlinkSync(data, `${data}-link`)
      return tryStart(createNode(optionsFor(`${data}-link`)))
    },
    async 'a worker thread'(data: string) {
      const report = "(code) => require('node:worker_threads').parentPort.postMessage(code)"
      const worker = new Worker(`${startScriptFor(data)}.then(${report})`, { eval: true })
      return (await once(worker, 'message'))[0]
    },
  }

  test.for(Object.entries(attempts))(
    'holds after a second start through %s',
    async ([, attempt]) => {
      const options = optionsFor()
      await using node = createNode(options)
      await node.start()
      expect(await attempt(options.dataDirectory)).toBe('data-directory-in-use')

      const script = `${startScriptFor(options.dataDirectory)}.then(console.log)`
      const { stdout } = await promisify(execFile)(process.execPath, ['-e', script])
      expect(stdout).toBe('data-directory-in-use\n')
    },
  )
})

describe('a write while start() is pending', () => {
  test('replaces the stored value', async () => {
    const { options } = await createPopulatedStore()
    await using node = createNode(options)
    const started = node.start()
    const isAcknowledged = () =>
      node.set('device_state', 'Custom:door', 'BUSY').then(
        () => true,
        () => false,
      )
    while (!(await isAcknowledged())) await setImmediate()

    await started
    expect(node.get('device_state', 'Custom:door')).toBe('BUSY')
  })
})
