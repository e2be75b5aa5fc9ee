/** The port `Storage` on LevelDB. */
import { cp, mkdir, mkdtemp, readdir, readFile, rename, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { ClassicLevel } from 'classic-level'
import { LampfieldError } from '../../model/error.ts'
import type { Log } from '../environment.ts'
import { version } from '../version.ts'
import { StoreClaim } from './claim.ts'
import {
  damagedStoreError,
  fallbackIfMissing,
  isDiskFull,
  writeFailedError,
  unusableStoreError,
} from './errors.ts'
import { openLevel } from './level.ts'
import {
  decodeStoreContent,
  encodeRecord,
  totalChecksumKey,
  storedChecksumOf,
  type StoreContent,
} from './records.ts'
import type { Storage } from './storage.ts'
import { checkTables } from './tables.ts'

/**
 * The number of the format. A change that earlier releases would misread gets a new number and a
 * directory of its own, so that they find their store as they left it.
 */
export const storeFormat = 2

/** Tells the format of a store, and the release that wrote it. LevelDB leaves this file alone. */
const formatFile = 'FORMAT'

/** An alarm gives this many names of damaged records. */
const maxReportedNames = 3

type Level = ClassicLevel

/** Opens the store in a directory, and creates both if they are missing. */
export async function openLevelStorage(directory: string, log: Log): Promise<Storage> {
  let claim: StoreClaim | undefined
  try {
    await mkdir(directory, { recursive: true, mode: 0o700 })
    const writerVersion = await checkStoreFiles(directory)
    claim = new StoreClaim(directory)
    await checkTables(directory, log)

    const storage = new LevelStorage(directory, {
      claim,
      log,
      isFormatFileCurrent: writerVersion === version,
    })
    await storage.open()
    return storage
  } catch (error) {
    claim?.release()
    throw unusableStoreError(directory, error)
  }
}

interface LevelStorageOptions {
  readonly claim: StoreClaim
  readonly log: Log
  readonly isFormatFileCurrent: boolean
}

class LevelStorage implements Storage {
  loss: string | undefined
  readonly #claim: StoreClaim
  readonly #log: Log
  /** Undefined while the disk is full, and after a failed write, when LevelDB accepts no more. */
  #level: Level | undefined
  /** Whether the file FORMAT names this release. */
  #isFormatFileCurrent: boolean
  /** Values that are not on disk yet. */
  #pendingValues = new Map<string, unknown>()
  /** What `read` has found, until a batch has removed the damaged records and renewed the total. */
  #pendingRepair: Pick<StoreContent, 'total' | 'damaged'> | undefined
  /** The newest batch, which ends after all others. */
  #lastBatch: Promise<void> = Promise.resolve()
  /** The batch that will take the pending values. Undefined once it has begun. */
  #nextBatch: Promise<void> | undefined

  constructor(
    private readonly directory: string,
    { claim, log, isFormatFileCurrent }: LevelStorageOptions,
  ) {
    this.#claim = claim
    this.#log = log
    this.#isFormatFileCurrent = isFormatFileCurrent
  }

  /** A full disk is no error here. Each write tries again, and says so. */
  async open(): Promise<void> {
    try {
      await this.#ensureOpen()
    } catch (error) {
      await this.#closeLevel()
      if (!isDiskFull(error)) throw error
    }
  }

  async read(): Promise<ReadonlyMap<string, unknown>> {
    const directory = this.directory
    const reading =
      this.#level === undefined ? readFromTemporaryCopy(directory) : readContent(this.#level)
    const content = await reading.catch((error: unknown) => {
      throw unusableStoreError(directory, error)
    })
    if (content === undefined) {
      this.loss ??= `${directory} could not be read, because the disk was full: free some disk space, and restart the node`
      return new Map()
    }

    const { values, total, unchecked, damaged, isIncomplete } = content
    if (damaged.length > 0 || isIncomplete) this.loss ??= formatDamageMessage(directory, damaged)
    this.#pendingRepair = { total, damaged }
    for (const name of unchecked) this.#pendingValues.set(name, values.get(name))
    return values
  }

  /** LevelDB keeps no order among batches, so each one waits for the one before. */
  write(name: string, value: unknown): Promise<void> {
    this.#pendingValues.set(name, value)
    this.#nextBatch ??= Promise.allSettled([this.#lastBatch]).then(() => this.#writePending())
    this.#lastBatch = this.#nextBatch
    return this.#nextBatch
  }

  async close(): Promise<void> {
    // A value can arrive during the wait, and its batch would open the store again.
    for (let awaited; awaited !== this.#lastBatch;) {
      awaited = this.#lastBatch
      await Promise.allSettled([awaited])
    }
    await this.#closeLevel()
    this.#claim.release()
  }

  async #writePending(): Promise<void> {
    const pending = this.#pendingValues
    this.#pendingValues = new Map()
    this.#nextBatch = undefined
    try {
      await this.#writeBatch(await this.#ensureOpen(), pending)
      this.#pendingRepair = undefined
    } catch (error) {
      this.#pendingValues = new Map([...pending, ...this.#pendingValues])
      await this.#closeLevel()
      throw writeFailedError(this.directory, error)
    }
  }

  async #writeBatch(level: Level, values: ReadonlyMap<string, unknown>): Promise<void> {
    const { damaged = [], total: repairedTotal } = this.#pendingRepair ?? {}
    const names = [...values.keys()]
    const [totalRecord = '0', ...oldRecords] = await level.getMany([totalChecksumKey, ...names])
    let total = repairedTotal ?? Number.parseInt(totalRecord, 10)

    const batch = level.batch()
    for (const name of damaged) batch.del(name, { keyEncoding: 'buffer' })
    const damagedKeys = new Set(damaged.map(String))

    for (const [index, key] of names.entries()) {
      const value = values.get(key)
      const record = value === undefined ? undefined : encodeRecord(key, value)
      if (record === undefined) batch.del(key)
      else batch.put(key, record)

      if (!damagedKeys.has(key)) total ^= storedChecksumOf(oldRecords[index])
      total ^= storedChecksumOf(record)
    }

    batch.put(totalChecksumKey, encodeRecord(totalChecksumKey, total))
    await batch.write({ sync: true })
  }

  async #ensureOpen(): Promise<Level> {
    if (this.#level !== undefined) return this.#level
    const directory = this.directory
    const level = await openLevel<string>(directory, 'utf8')
    this.#level = level

    const bytes = await countSkippedLogBytes(directory)
    if (bytes > 0) {
      this.loss =
        `the store in ${directory} was damaged, and ${bytes} bytes of its latest changes are ` +
        'lost: check the disk, and republish the states that programs had set on this server. A ' +
        'restart of the node ends this alarm'
    }

    if (!this.#isFormatFileCurrent) await writeFormatFile(join(directory, formatFile))
    this.#isFormatFileCurrent = true
    return level
  }

  async #closeLevel(): Promise<void> {
    await this.#level?.close().catch((error: Error) => {
      this.#log.debug(`closing ${this.directory} failed: ${error.message}`)
    })
    this.#level = undefined
  }
}

/**
 * Throws unless this release can open the store. Returns the release that wrote it, if it is known.
 */
async function checkStoreFiles(directory: string): Promise<string | undefined> {
  const files = await readdir(directory)
  // LevelDB would take such a directory for an empty one, and delete what is left. It writes its
  // first manifest before CURRENT, so a crash can leave that one alone.
  const hasData = files.some((file) => /^MANIFEST-(?!000001$)|\.(ldb|log)$/.test(file))
  if (hasData && !files.includes('CURRENT')) {
    throw damagedStoreError(directory, 'its file CURRENT is missing')
  }
  if (!files.includes(formatFile)) return undefined

  const formatInfo = JSON.parse(await readFile(join(directory, formatFile), 'utf8')) as {
    readonly format?: number
    readonly version?: string
  }
  if ((formatInfo.format ?? storeFormat) === storeFormat) return formatInfo.version

  const message =
    `the store in ${directory} was written by Lampfield ${formatInfo.version}, which version ` +
    `${version} does not understand. It was left as it is: install Lampfield ${formatInfo.version} again`
  throw new LampfieldError('data-directory-unusable', message)
}

async function writeFormatFile(file: string): Promise<void> {
  // The permission model of Node.js forbids fsync.
  const flush = !('permission' in process)
  await writeFile(`${file}.new`, `${JSON.stringify({ format: storeFormat, version })}\n`, { flush })
  await rename(`${file}.new`, file)
}

async function readContent(level: Level): Promise<StoreContent> {
  return decodeStoreContent(await level.iterator<Buffer, string>({ keyEncoding: 'buffer' }).all())
}

async function readAndClose(level: Level): Promise<StoreContent> {
  try {
    return await readContent(level)
  } finally {
    await level.close()
  }
}

/**
 * Reads a store on a full disk. LevelDB writes when it is opened, so this opens a copy. Returns
 * undefined if no place has room for one.
 */
async function readFromTemporaryCopy(directory: string): Promise<StoreContent | undefined> {
  for (const parentDirectory of [tmpdir(), '/dev/shm']) {
    const copyDirectory = await mkdtemp(join(parentDirectory, 'lampfield-')).catch(() => undefined)
    if (copyDirectory === undefined) continue

    try {
      await cp(directory, copyDirectory, { recursive: true })
      return await readAndClose(await openLevel<string>(copyDirectory, 'utf8'))
    } catch (error) {
      if (!isDiskFull(error)) throw error
    } finally {
      await rm(copyDirectory, { recursive: true, force: true })
    }
  }
  return undefined
}

/** LevelDB skips damaged parts of its log when it is opened, and says so only in its file LOG. */
async function countSkippedLogBytes(directory: string): Promise<number> {
  const logText = await readFile(join(directory, 'LOG'), 'utf8').catch(fallbackIfMissing(''))
  const counts = [...logText.matchAll(/: dropping (\d+) bytes/g)].map(([, bytes]) => Number(bytes))
  return counts.reduce((sum, count) => sum + count, 0)
}

function formatDamageMessage(directory: string, names: readonly Buffer[]): string {
  const examples = names
    .slice(0, maxReportedNames)
    .map((name) => JSON.stringify(String(name).slice(0, 80)))
  const loss =
    names.length === 0
      ? 'records are missing'
      : `it left out ${names.length} (${examples.join(', ')})`
  return (
    `the store in ${directory} has damaged records, and ${loss}: check the disk. Other servers ` +
    'restore shared values and mailboxes; republish the Custom: states that programs had set on ' +
    'this server. A restart of the node ends this alarm'
  )
}
