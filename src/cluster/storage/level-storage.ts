/**
 * The default store. Implements the `Storage` interface on LevelDB, with batched writes, detection
 * of damaged records, and handling of a full disk.
 */
import { cp, mkdir, mkdtemp, readdir, readFile, rename, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { ClassicLevel } from 'classic-level'
import { LampfieldError } from '../../model/error.ts'
import type { Log } from '../log.ts'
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
 * Version of the on-disk format. A change that earlier releases would misread needs a new number
 * and a separate directory, so that the old store is still intact after a downgrade.
 */
export const storeFormat = 2

/**
 * File that records the store's format version and the release that wrote it. LevelDB ignores this
 * file.
 */
const formatFile = 'FORMAT'

/** Maximum number of record names that the alarm about a damaged store lists. */
const maxReportedNames = 3

type Level = ClassicLevel

/** Opens the store in a directory, creating the directory and the store if needed. */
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
  readonly #claim: StoreClaim
  readonly #log: Log
  #lossMessage: string | undefined
  /**
   * The open database. Undefined while a full disk prevents opening it, and after a failed write,
   * because LevelDB refuses further writes until it is reopened.
   */
  #level: Level | undefined
  /** Whether the FORMAT file already names this release. */
  #isFormatFileCurrent: boolean
  /** Values waiting to be written in the next batch. */
  #pendingValues = new Map<string, unknown>()
  /**
   * Repairs to include in the next write, as determined when the store was read: the damaged
   * records to delete, and the correct checksum over all records. Undefined once that write has
   * succeeded.
   */
  #pendingRepair: Pick<StoreContent, 'total' | 'damaged'> | undefined
  /** The most recently scheduled batch, which settles after all earlier ones. */
  #lastBatch: Promise<void> = Promise.resolve()
  /** The scheduled batch that will write `#pendingValues`. Undefined once that batch starts. */
  #nextBatch: Promise<void> | undefined

  constructor(
    private readonly directory: string,
    { claim, log, isFormatFileCurrent }: LevelStorageOptions,
  ) {
    this.#claim = claim
    this.#log = log
    this.#isFormatFileCurrent = isFormatFileCurrent
  }

  get loss(): string | undefined {
    return this.#lossMessage
  }

  /**
   * Opens the database. A full disk is not an error here, because each write retries the open and
   * reports the failure.
   */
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
    const contentPromise =
      this.#level === undefined ? readFromTemporaryCopy(directory) : readContent(this.#level)
    const content = await contentPromise.catch((error: unknown) => {
      throw unusableStoreError(directory, error)
    })
    if (content === undefined) {
      this.#lossMessage ??= `${directory} could not be read, because the disk was full: free some disk space, and restart the node`
      return new Map()
    }

    const { values, total, unchecked, damaged, isIncomplete } = content
    if (damaged.length > 0 || isIncomplete) {
      this.#lossMessage ??= formatDamageMessage(directory, damaged)
    }
    this.#pendingRepair = { total, damaged }
    for (const name of unchecked) this.#pendingValues.set(name, values.get(name))
    return values
  }

  /**
   * Adds a value to the next batch. LevelDB does not order concurrent batches, so each batch waits
   * for the previous one.
   */
  write(name: string, value: unknown): Promise<void> {
    this.#pendingValues.set(name, value)
    this.#nextBatch ??= Promise.allSettled([this.#lastBatch]).then(() => this.#writePending())
    this.#lastBatch = this.#nextBatch
    return this.#nextBatch
  }

  async close(): Promise<void> {
    // Wait until all batches have been written, including any that are scheduled during the wait. A
    // batch that ran after the close would reopen the database.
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

    const skippedBytes = await countSkippedLogBytes(directory)
    if (skippedBytes > 0) {
      this.#lossMessage =
        `the store in ${directory} was damaged, and ${skippedBytes} bytes of its latest changes are ` +
        'lost: check the disk, and republish the states that programs had set on this server. ' +
        'Restart the node to clear this alarm'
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
 * Throws if this release cannot open the store. Returns the version of the release that wrote the
 * store, if known.
 */
async function checkStoreFiles(directory: string): Promise<string | undefined> {
  const files = await readdir(directory)
  // Refuse to open a store that has data but no CURRENT file, because LevelDB would treat it as
  // empty and delete the data. MANIFEST-000001 does not count as data: LevelDB writes it before
  // CURRENT, so a crash while creating the store can leave it behind.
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
  // Flush the file to disk, except under the Node.js permission model, which forbids fsync.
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
 * Reads a store whose disk is full. LevelDB needs to write in order to open a store, so this opens
 * a copy in a temporary directory. Returns undefined if there is no room for a copy either.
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

/**
 * Returns how many damaged bytes LevelDB skipped in the write-ahead log when it opened the store.
 * LevelDB reports this only in its diagnostic text file, LOG.
 */
async function countSkippedLogBytes(directory: string): Promise<number> {
  const logText = await readFile(join(directory, 'LOG'), 'utf8').catch(fallbackIfMissing(''))
  const counts = [...logText.matchAll(/: dropping (\d+) bytes/g)].map(([, bytes]) => Number(bytes))
  return counts.reduce((sum, count) => sum + count, 0)
}

function formatDamageMessage(directory: string, names: readonly Buffer[]): string {
  const examples = names
    .slice(0, maxReportedNames)
    .map((name) => JSON.stringify(String(name).slice(0, 80)))
  const damageSummary =
    names.length === 0
      ? 'records are missing'
      : `skipped ${names.length} of them (${examples.join(', ')})`
  return (
    `the store in ${directory} has damaged records, and ${damageSummary}: check the disk. Other servers ` +
    'restore shared values and mailboxes; republish the Custom: states that programs had set on ' +
    'this server. Restart the node to clear this alarm'
  )
}
