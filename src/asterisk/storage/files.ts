/** The port for the files of the bridge. Tests replace it with a disk in memory. */
import { appendFile, readFile, rename, rm, writeFile } from 'node:fs/promises'

export interface Files {
  /** Undefined if there is no such file. */
  read(path: string): Promise<string | undefined>
  append(path: string, text: string): Promise<void>
  /** A crash leaves the old text or the new one. */
  replace(path: string, text: string): Promise<void>
  remove(path: string): Promise<void>
}

/** Whether the operating system has reported an error, such as ENOSPC. Any other one is a bug. */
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
