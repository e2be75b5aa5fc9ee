/**
 * Keeps a second node of this process away from a store.
 *
 * LevelDB keeps other processes away with an fcntl lock. But a process loses such a lock when it
 * closes any descriptor of the file, and LevelDB does so when it refuses a second user. So a second
 * node must not get that far.
 *
 * A node claims its store by keeping the file CLAIM open. All threads and all copies of this
 * library share the descriptors of their process, and a crash leaves none behind.
 */
import { closeSync, fstatSync, openSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { storeInUseError, isDiskFull } from './errors.ts'

const descriptorDirectory = '/dev/fd'

export class StoreClaim {
  /** Undefined after the release, and if the disk has no room for an empty file. */
  #descriptor: number | undefined

  /** Throws `data-directory-in-use` if this process has claimed the store already. */
  constructor(directory: string) {
    try {
      this.#descriptor = openSync(join(directory, 'CLAIM'), 'a')
      if (isOpenTwice(this.#descriptor)) throw storeInUseError(directory)
    } catch (error) {
      this.release()
      if (!isDiskFull(error)) throw error
    }
  }

  release(): void {
    if (this.#descriptor !== undefined) closeSync(this.#descriptor)
    this.#descriptor = undefined
  }
}

function isOpenTwice(ownDescriptor: number): boolean {
  const otherDescriptors = listOpenDescriptors().filter(
    (descriptor) => descriptor !== ownDescriptor,
  )
  const fileId = fileIdOf(ownDescriptor)
  return otherDescriptors.some((descriptor) => fileIdOf(descriptor) === fileId)
}

/** Windows has no such list, and a sandbox can hide it. LevelDB then refuses the second node. */
function listOpenDescriptors(): number[] {
  try {
    return readdirSync(descriptorDirectory).map(Number)
  } catch (error) {
    const { code = '' } = error as NodeJS.ErrnoException
    if (['ENOENT', 'EACCES', 'EPERM', 'ERR_ACCESS_DENIED'].includes(code)) return []
    throw error
  }
}

function fileIdOf(descriptor: number): string | undefined {
  try {
    const { dev, ino } = fstatSync(descriptor, { bigint: true })
    return `${dev}:${ino}`
  } catch (error) {
    // The descriptor was closed meanwhile, as that of the listing itself always is, or belongs to
    // another file system that fails. In both cases it is not the file that was just opened.
    if ((error as NodeJS.ErrnoException).syscall === 'fstat') return undefined
    throw error
  }
}
