/** Reads the store of release 0.1. */
import { existsSync } from 'node:fs'
import { copyFile, link, mkdir, readdir, readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { deviceStates } from '../../model/device-state.ts'
import type { Log } from '../environment.ts'
import { unusableStoreError } from './errors.ts'
import { storeFormat, openLevelStorage } from './level-storage.ts'
import { openLevel } from './level.ts'
import type { Storage } from './storage.ts'

/** Version 0.1 counted its writes in this file, which no other version has. */
const writeCounterFile = 'ACKNOWLEDGED'
/** In front of each value. */
const checksumBytes = 4
/** The last 11 bits of a time are a counter. */
const counterTicksPerMs = 2048

/** Whether version 0.1 wrote the store in this directory. */
export const isRelease01Store = (directory: string): boolean =>
  existsSync(join(directory, writeCounterFile))

/** Opens a store of today beside one of release 0.1, which stays as it is. */
export async function openBesideRelease01Store(directory: string, log: Log): Promise<Storage> {
  const storage = await openLevelStorage(`${directory}-${storeFormat}`, log)
  try {
    await copyValues(directory, storage)
    return storage
  } catch (error) {
    await storage.close()
    throw unusableStoreError(directory, error)
  }
}

/** Copies the values once, and again when the server went back to release 0.1 meanwhile. */
async function copyValues(directory: string, storage: Storage): Promise<void> {
  const saved = await storage.read()
  const writeCounter = await readWriteCounter(directory)
  if (saved.get('writes of 0.1') === writeCounter) return

  const values = await readRelease01Store(directory)
  values.set('writes of 0.1', writeCounter)
  const previousStateNames = [...saved.keys()].filter((name) =>
    name.startsWith('entry/device_state/'),
  )
  const names = new Set([...previousStateNames, ...values.keys()])
  // What is written in one turn reaches the disk as a whole or not at all.
  await Promise.all(Array.from(names, (name) => storage.write(name, values.get(name))))
}

/** Changes with each write of version 0.1. */
const readWriteCounter = (directory: string): Promise<string> =>
  readFile(join(directory, writeCounterFile), 'latin1')

/**
 * Reads the entity ID, the incarnation and the `Custom:` states as today's store has them. LevelDB
 * rewrites a store that it opens, so it gets a copy.
 */
async function readRelease01Store(directory: string): Promise<Map<string, unknown>> {
  const copyDirectory = `${directory}-copy`
  await rm(copyDirectory, { recursive: true, force: true })
  await mkdir(copyDirectory, { mode: 0o700 })
  try {
    for (const file of await readdir(directory)) {
      const from = join(directory, file)
      const to = join(copyDirectory, file)
      // Both have the same lock, so that a node of version 0.1 that still runs is noticed.
      if (file === 'LOCK') await link(from, to).catch(() => copyFile(from, to))
      else await copyFile(from, to)
    }
    const level = await openLevel<Buffer>(copyDirectory, 'buffer')
    const values = await level.iterator().all()
    await level.close()
    return new Map(
      values.flatMap(([name, value]) => convertRecord(name, value.subarray(checksumBytes))),
    )
  } finally {
    await rm(copyDirectory, { recursive: true, force: true })
  }
}

function convertRecord(name: string, bytes: Buffer): [name: string, value: unknown][] {
  if (name === 'identity/entity') {
    return [['entity', bytes.toString('hex').replaceAll(/..(?=.)/g, '$&:')]]
  }
  if (name === 'identity/incarnation') return [['incarnation', Number(bytes.toString())]]
  const state = deviceStates[bytes[7] ?? -1]
  if (!name.startsWith('entry/device_state/') || state === undefined) return []
  return [
    [name, [state, Math.floor((bytes.readUIntBE(0, 6) * 256 + bytes[6]!) / counterTicksPerMs)]],
  ]
}
