/** The port through which a node keeps values over a restart, and its implementation on LevelDB. */
import { cp, mkdir, mkdtemp, readdir, readFile, rename, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { ClassicLevel } from 'classic-level'
import { LampfieldError } from '../../model/error.ts'
import { openLevel } from './level.ts'
import { isStoreOf01, readStoreOf01, writesOf01 } from './storage-0.1.ts'
import { version } from '../version.ts'

/** What a node persists across restarts: JSON values by name. */
export interface Storage {
  read(): Promise<ReadonlyMap<string, unknown>>
  /**
   * Resolves when the value is on disk; undefined deletes it. A value that was refused is written
   * with the next one.
   */
  write(name: string, value: unknown): Promise<void>
  close(): Promise<void>
  /** Says which values were lost before this run, and what to do. */
  readonly loss?: string | undefined
}

/**
 * The number of the format. A change that earlier versions would misread gets a new number and a
 * directory of its own, so that they find their store as they left it. Every earlier format is
 * read.
 */
const format = 2
/** Tells the format of a store, and the version that wrote it. LevelDB leaves this file alone. */
const formatFile = 'FORMAT'

/**
 * Opens the store in a directory, and creates both if they are missing. Nothing is ever deleted.
 */
export async function openLevelStorage(directory: string): Promise<Storage> {
  if (!isStoreOf01(directory)) return openStorage(directory)
  const storage = await openStorage(`${directory}-${format}`)
  try {
    await takeFrom01(directory, storage)
    return storage
  } catch (error) {
    await storage.close()
    throw explain(directory, error)
  }
}

/** Takes the values of version 0.1: once, and again when the server went back to it meanwhile. */
async function takeFrom01(directory: string, storage: Storage): Promise<void> {
  const [saved, writes] = [await storage.read(), await writesOf01(directory)]
  if (saved.get('writes of 0.1') === writes) return
  const values = (await readStoreOf01(directory)).set('writes of 0.1', writes)
  const states = [...saved.keys()].filter((name) => name.startsWith('entry/device_state/'))
  // What is written at the same time reaches the disk as a whole or not at all.
  await Promise.all(
    Array.from(new Set([...states, ...values.keys()]), (name) =>
      storage.write(name, values.get(name)),
    ),
  )
}

async function openStorage(directory: string): Promise<Storage> {
  try {
    await mkdir(directory, { recursive: true, mode: 0o700 })
    const files = await readdir(directory)
    // LevelDB would take such a directory for an empty one and delete what is left.
    if (!files.includes('CURRENT') && files.some((file) => /^MANIFEST-|\.(ldb|log)$/.test(file)))
      throw damaged(directory, 'its file CURRENT is missing')
    const written = files.includes(formatFile)
      ? await readFile(join(directory, formatFile), 'utf8')
      : '{}'
    const { format: found = format, version: writer } = JSON.parse(written) as {
      readonly format?: number
      readonly version?: string
    }
    if (found !== format) {
      const sentence = `the store in ${directory} was written by Lampfield ${writer}, which version ${version} does not understand`
      throw new LampfieldError(
        'data-directory-unusable',
        `${sentence}. It was left as it is: install Lampfield ${writer} again`,
      )
    }
    const storage = new LevelStorage(directory, writer === version)
    await storage.open()
    return storage
  } catch (error) {
    throw explain(directory, error)
  }
}

/**
 * Reads a store on a full disk. LevelDB writes when it is opened, so it opens a copy. Undefined if
 * no place has room for one.
 */
async function readCopy(directory: string): Promise<Map<string, unknown> | undefined> {
  for (const place of [tmpdir(), '/dev/shm']) {
    const copy = await mkdtemp(join(place, 'lampfield-')).catch(() => undefined)
    if (copy === undefined) continue
    try {
      await cp(directory, copy, { recursive: true })
      const level = await open(copy)
      try {
        return new Map(await level.iterator().all())
      } finally {
        await level.close()
      }
    } catch (error) {
      if (!isFull(error)) throw error
    } finally {
      await rm(copy, { recursive: true, force: true })
    }
  }
  return undefined
}

/** LevelDB skips damaged parts of its log when it is opened, and says so only in its file LOG. */
async function skippedBytes(directory: string): Promise<number> {
  const notes = await readFile(join(directory, 'LOG'), 'utf8').catch(() => '')
  return [...notes.matchAll(/: dropping (\d+) bytes/g)].reduce(
    (sum, [, bytes]) => sum + Number(bytes),
    0,
  )
}

async function writeFormat(file: string): Promise<void> {
  await writeFile(`${file}.new`, `${JSON.stringify({ format, version })}\n`, { flush: true })
  await rename(`${file}.new`, file)
}

type Level = ClassicLevel<string, unknown>

const open = (directory: string): Promise<Level> => openLevel(directory, 'json')

class LevelStorage implements Storage {
  loss: string | undefined
  /**
   * Undefined while the disk is full, and after a failed write: LevelDB accepts nothing more until
   * it is opened again.
   */
  #level: Level | undefined
  /** Values that are not on disk yet. */
  #pending = new Map<string, unknown>()
  /** The newest batch, which ends after all others. */
  #lastBatch: Promise<void> = Promise.resolve()
  /** The batch that will take the pending values. Undefined once it has begun. */
  #nextBatch: Promise<void> | undefined
  /** Whether its file FORMAT names this version. */
  #isLabelled: boolean

  constructor(
    readonly directory: string,
    isLabelled: boolean,
  ) {
    this.#isLabelled = isLabelled
  }

  /** A full disk is no error here. Each write tries again, and says so. */
  async open(): Promise<void> {
    try {
      await this.#opened()
    } catch (error) {
      await this.#release()
      if (!isFull(error)) throw error
    }
  }

  async read(): Promise<ReadonlyMap<string, unknown>> {
    try {
      const values =
        this.#level === undefined
          ? await readCopy(this.directory)
          : new Map(await this.#level.iterator().all())
      if (values === undefined)
        this.loss ??= `${this.directory} could not be read, because the disk was full: make room, and restart the node`
      return values ?? new Map()
    } catch (error) {
      throw explain(this.directory, error)
    }
  }

  /**
   * LevelDB keeps no order among batches, so each one waits for the one before. Values that arrive
   * meanwhile share the next.
   */
  write(name: string, value: unknown): Promise<void> {
    this.#pending.set(name, value)
    this.#nextBatch ??= this.#lastBatch.catch(() => {}).then(() => this.#writePending())
    this.#lastBatch = this.#nextBatch
    return this.#nextBatch
  }

  async close(): Promise<void> {
    // A value can arrive during the wait, and its batch would open the store again.
    for (let awaited; awaited !== this.#lastBatch;) {
      awaited = this.#lastBatch
      await awaited.catch(() => {})
    }
    await this.#release()
  }

  async #writePending(): Promise<void> {
    this.#nextBatch = undefined
    const pending = this.#pending
    this.#pending = new Map()
    try {
      const level = await this.#opened()
      const batch = [...pending].map(([key, value]) =>
        value === undefined
          ? ({ type: 'del', key } as const)
          : ({ type: 'put', key, value } as const),
      )
      await level.batch(batch, { sync: true })
    } catch (error) {
      this.#pending = new Map([...pending, ...this.#pending])
      await this.#release()
      const sentence = `${this.directory} does not accept data (${reasonOf(error).message})`
      throw new LampfieldError(
        'not-kept',
        isFull(error) ? `${sentence}: make room on the disk` : sentence,
        { cause: error },
      )
    }
  }

  async #opened(): Promise<Level> {
    if (this.#level !== undefined) return this.#level
    this.#level = await open(this.directory)
    const bytes = await skippedBytes(this.directory)
    if (bytes > 0) {
      this.loss =
        `the store in ${this.directory} was damaged, and ${bytes} bytes of its latest changes are lost: check the disk, and set again ` +
        'the states that programs had set on this server. A restart of the node ends this alarm'
    }
    if (!this.#isLabelled) await writeFormat(join(this.directory, formatFile))
    this.#isLabelled = true
    return this.#level
  }

  async #release(): Promise<void> {
    await this.#level?.close().catch(() => {})
    this.#level = undefined
  }
}

const isFull = (error: unknown): boolean =>
  /no space left|quota exceeded/i.test(reasonOf(error).message)

/** abstract-level wraps the reason in "database failed to open". */
function reasonOf(error: unknown): NodeJS.ErrnoException {
  let reason = error as Error
  while (reason.cause instanceof Error) reason = reason.cause
  return reason
}

/**
 * Only what LevelDB or the content of a file shows to be damage is called so, because the remedy
 * gives up the data.
 */
function explain(directory: string, error: unknown): LampfieldError {
  if (error instanceof LampfieldError) return error
  const { code, message } = reasonOf(error)
  if (code === 'LEVEL_LOCKED') {
    return new LampfieldError(
      'data-directory-in-use',
      `another node uses ${directory}: stop it, or give this one another data directory`,
      {
        cause: error,
      },
    )
  }
  const isUnreadable =
    error instanceof SyntaxError || (error as NodeJS.ErrnoException).code === 'LEVEL_DECODE_ERROR'
  // LevelDB reports a file that is missing or cut off as an I/O error.
  const isIncomplete = /(MANIFEST-\d+|\.ldb|\.sst): (No such file|Invalid argument)/.test(message)
  if (code === 'LEVEL_CORRUPTION' || isUnreadable || isIncomplete)
    return damaged(directory, message, { cause: error })
  const isForbidden = /permission denied|not permitted|read-only|not a directory/i.test(message)
  const remedy = isForbidden
    ? ': let this user write there, or choose another one with --data-dir'
    : ''
  return new LampfieldError(
    'data-directory-unusable',
    `${directory} cannot be used (${message})${remedy}`,
    { cause: error },
  )
}

function damaged(directory: string, reason: string, options?: ErrorOptions): LampfieldError {
  const remedy = `restore a copy, or move it away (mv ${directory} ${directory}.damaged) and start again`
  return new LampfieldError(
    'store-damaged',
    `the store in ${directory} is damaged (${reason}). It was left as it is: ${remedy}`,
    options,
  )
}
