/**
 * An injectable interface to the files in which a node saves what it knows about its Asterisk.
 * Tests replace it with an in-memory disk.
 */
import { appendFile, readFile, rename, rm, writeFile } from 'node:fs/promises'

export interface Files {
  /** Resolves with the contents of a file, or with undefined if the file does not exist. */
  read(path: string): Promise<string | undefined>
  append(path: string, text: string): Promise<void>
  /** Replaces a file atomically, so that a crash leaves either the old or the new contents. */
  replace(path: string, text: string): Promise<void>
  remove(path: string): Promise<void>
}

/**
 * Returns whether an error came from the operating system, such as ENOSPC. Any other error from a
 * file operation indicates a bug.
 */
export const isSystemError = (error: unknown): error is NodeJS.ErrnoException =>
  error instanceof Error && 'syscall' in error

export const systemFiles: Files = {
  read: (path) =>
    readFile(path, 'utf8').catch((error: NodeJS.ErrnoException) => {
      if (error.code !== 'ENOENT') throw error
      return undefined
    }),
  append: (path, text) => appendFile(path, text, { mode: 0o600 }),
  async replace(path, text) {
    await writeFile(`${path}.new`, text, { mode: 0o600, flush: true })
    await rename(`${path}.new`, path)
  },
  remove: (path) => rm(path, { force: true }),
}
