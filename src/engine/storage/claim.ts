/**
 * Prevents two nodes in the same process from opening the same store.
 *
 * LevelDB keeps other processes out with an fcntl lock, which a process loses as soon as it closes
 * any descriptor of the locked file. LevelDB does reject a second open in the same process, but
 * closes such a descriptor in doing so, and the first node loses its lock. A second node must
 * therefore be rejected before it reaches LevelDB.
 *
 * A node claims its store by holding a file named CLAIM open, and a second node finds that file
 * among the process's descriptors. This works across threads and across copies of this library. A
 * crash leaves no stale claim.
 */
import { closeSync, fstatSync, openSync, readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { storeInUseError, isDiskFull } from './errors.ts'

const descriptorDirectory = '/dev/fd'

export class StoreClaim {
  /**
   * Descriptor of the CLAIM file. Undefined after `release`, or if the disk was too full to create
   * the file.
   */
  #descriptor: number | undefined

  /**
   * Marks the store as in use. Throws `data-directory-in-use` if another node in this process is
   * already using it.
   */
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

/** Returns whether this process has a file open, or undefined if the system does not say. */
export function isOpenInThisProcess(file: string): boolean | undefined {
  const descriptors = listOpenDescriptors()
  if (descriptors.length === 0) return undefined

  const { dev, ino } = statSync(file, { bigint: true })
  return descriptors.some((descriptor) => fileIdOf(descriptor) === `${dev}:${ino}`)
}

function isOpenTwice(ownDescriptor: number): boolean {
  const otherDescriptors = listOpenDescriptors().filter(
    (descriptor) => descriptor !== ownDescriptor,
  )
  const fileId = fileIdOf(ownDescriptor)
  return otherDescriptors.some((descriptor) => fileIdOf(descriptor) === fileId)
}

/**
 * Returns this process's open file descriptors, to find out whether another node in the process has
 * the store open. Returns an empty list on Windows, or in a sandbox that hides the descriptors. In
 * that case, only LevelDB's own lock stops a second node.
 */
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
    // Ignore a descriptor on which `fstat` fails, because it cannot be the open CLAIM file that we
    // are looking for. Either it belongs to another, failing file system, or it was closed after
    // `/dev/fd` was listed. The descriptor used for that listing is always closed by now.
    if ((error as NodeJS.ErrnoException).syscall === 'fstat') return undefined
    throw error
  }
}
