/**
 * A JSON file that passes data from one daemon process to the next across a planned restart. The
 * data is optional, so failures are only logged and never prevent a stop or a start.
 */
import type { Log } from '../../../engine/basics/log.ts'
import { isSystemError, systemFiles, type Files } from './files.ts'

export interface RestartFileOptions {
  /** Path of the file. If undefined, nothing is saved. */
  readonly path: string | undefined
  /** Returns the text that precedes the error message in the log when saving or restoring fails. */
  readonly describeFailure: (action: 'save' | 'restore') => string
  readonly log: Log
  readonly files?: Files
}

export class RestartFile<Content> {
  constructor(private readonly options: RestartFileOptions) {}

  async save(content: Content): Promise<void> {
    await this.#runLoggingErrors('save', (files, path) =>
      files.replace(path, JSON.stringify(content)),
    )
  }

  /** Reads and parses the file. Resolves with undefined if it is missing, unreadable or invalid. */
  read<Result>(parse: (content: Content) => Result): Promise<Result | undefined> {
    return this.#runLoggingErrors('restore', async (files, path) => {
      const text = await files.read(path)
      return text === undefined ? undefined : parse(JSON.parse(text) as Content)
    })
  }

  /** Reads the file and deletes it, so that a later restart cannot pick up stale data. */
  consume<Result>(parse: (content: Content) => Result): Promise<Result | undefined> {
    return this.#runLoggingErrors('restore', async (files, path) => {
      const text = await files.read(path)
      if (text === undefined) return undefined
      await files.remove(path)
      return parse(JSON.parse(text) as Content)
    })
  }

  async remove(): Promise<void> {
    await this.#runLoggingErrors('save', (files, path) => files.remove(path))
  }

  async #runLoggingErrors<Result>(
    action: 'save' | 'restore',
    operation: (files: Files, path: string) => Promise<Result>,
  ): Promise<Result | undefined> {
    const { path, describeFailure, log, files = systemFiles } = this.options
    if (path === undefined) return undefined

    try {
      return await operation(files, path)
    } catch (error) {
      const { message, stack } = error as Error
      const line = `${describeFailure(action)}: ${message}`
      if (isSystemError(error) || error instanceof SyntaxError) log.warn(line)
      else log.error(line, { stack })
      return undefined
    }
  }
}
