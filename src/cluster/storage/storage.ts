/** The port through which a node keeps values over a restart, and its implementation on LevelDB. */
import { mkdir, readdir, readFile, rename, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { ClassicLevel } from 'classic-level'
import { LampfieldError } from '../../model/error.ts'
import { openLevel } from './level.ts'
import { isStoreOf01, readStoreOf01, writesOf01 } from './storage-0.1.ts'
import { version } from '../version.ts'

/** What a node keeps over a restart: JSON values by name. */
export interface Storage {
  read(): Promise<ReadonlyMap<string, unknown>>
  /** Resolves when the value is on disk; undefined deletes it. A value that was refused is written with the next one. */
  write(name: string, value: unknown): Promise<void>
  close(): Promise<void>
}

/**
 * The number of the format. A change that earlier versions would misread gets a new number and a directory of its own, so that they find
 * their store as they left it. Every earlier format is read.
 */
const format = 2
/** Tells the format of a store, and the version that wrote it. LevelDB leaves this file alone. */
const formatFile = 'FORMAT'

/** Opens the store in a directory, and creates both if they are missing. Nothing is ever deleted. */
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
  await Promise.all(Array.from(new Set([...states, ...values.keys()]), (name) => storage.write(name, values.get(name))))
}

async function openStorage(directory: string): Promise<Storage> {
  try {
    await mkdir(directory, { recursive: true, mode: 0o700 })
    const files = await readdir(directory)
    // LevelDB would take such a directory for an empty one and delete what is left.
    if (!files.includes('CURRENT') && files.some((file) => /^MANIFEST-|\.(ldb|log)$/.test(file)))
      throw new Error('its file CURRENT is missing')
    const written = files.includes(formatFile) ? await readFile(join(directory, formatFile), 'utf8') : '{}'
    const { format: found = format, version: writer } = JSON.parse(written) as { readonly format?: number; readonly version?: string }
    if (found !== format) {
      const sentence = `the store in ${directory} was written by Lampfield ${writer}, which version ${version} does not understand`
      throw new LampfieldError('data-directory-unusable', `${sentence}. It was left as it is: install Lampfield ${writer} again`)
    }
    const level = await open(directory)
    if (writer !== version) await writeFormat(join(directory, formatFile))
    return new LevelStorage(directory, level)
  } catch (error) {
    throw explain(directory, error)
  }
}

async function writeFormat(file: string): Promise<void> {
  await writeFile(`${file}.new`, `${JSON.stringify({ format, version })}\n`, { flush: true })
  await rename(`${file}.new`, file)
}

type Level = ClassicLevel<string, unknown>

const open = (directory: string): Promise<Level> => openLevel(directory, 'json')

class LevelStorage implements Storage {
  /** Undefined after a failed write: LevelDB accepts nothing more until it is opened again. */
  #level: Level | undefined
  /** Values that are not on disk yet. */
  #pending = new Map<string, unknown>()
  #writing: Promise<void> | undefined

  constructor(
    readonly directory: string,
    level: Level,
  ) {
    this.#level = level
  }

  async read(): Promise<ReadonlyMap<string, unknown>> {
    try {
      return new Map(await this.#level!.iterator().all())
    } catch (error) {
      throw explain(this.directory, error)
    }
  }

  async write(name: string, value: unknown): Promise<void> {
    this.#pending.set(name, value)
    // Values that arrive during a write share the next one.
    await this.#writing?.catch(() => {})
    if (this.#pending.size > 0) this.#writing = this.#writePending()
    await this.#writing
  }

  async close(): Promise<void> {
    await this.#writing?.catch(() => {})
    await this.#level?.close()
  }

  async #writePending(): Promise<void> {
    const pending = this.#pending
    this.#pending = new Map()
    try {
      this.#level ??= await open(this.directory)
      const batch = [...pending].map(([key, value]) =>
        value === undefined ? ({ type: 'del', key } as const) : ({ type: 'put', key, value } as const),
      )
      await this.#level.batch(batch, { sync: true })
    } catch (error) {
      this.#pending = new Map([...pending, ...this.#pending])
      await this.#level?.close().catch(() => {})
      this.#level = undefined
      throw new LampfieldError('not-kept', `${this.directory} does not accept data (${reasonOf(error).message}): make room on the disk`, {
        cause: error,
      })
    }
  }
}

/** abstract-level wraps the reason in "database failed to open". */
function reasonOf(error: unknown): NodeJS.ErrnoException {
  let reason = error as Error
  while (reason.cause instanceof Error) reason = reason.cause
  return reason
}

function explain(directory: string, error: unknown): LampfieldError {
  if (error instanceof LampfieldError) return error
  const { code, message } = reasonOf(error)
  if (code === 'LEVEL_LOCKED') {
    return new LampfieldError('data-directory-in-use', `another node uses ${directory}: stop it, or give this one another data directory`, {
      cause: error,
    })
  }
  if (/^E[A-Z]+$/.test(code ?? '') || /permission denied|read-only|no space|not a directory|too many open/i.test(message)) {
    return new LampfieldError(
      'data-directory-unusable',
      `${directory} cannot be used (${message}): let this user write there, or choose another one with --data-dir`,
      { cause: error },
    )
  }
  const remedy = `restore a copy, or move it away (mv ${directory} ${directory}.damaged) and start again`
  return new LampfieldError('store-damaged', `the store in ${directory} is damaged (${message}). It was left as it is: ${remedy}`, {
    cause: error,
  })
}
