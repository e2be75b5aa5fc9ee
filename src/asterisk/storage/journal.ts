/**
 * A map of strings that survives a crash, as an append-only log with compaction. The file has a
 * line `+key`, `+key<tab>value` or `-key` for each change. Keys and values have no control
 * characters.
 */
import type { Files } from './files.ts'

/** The file is compacted when it has this many lines more than twice the number of keys. */
const compactionSlackLines = 10_000

export interface JournalOptions {
  /** Without a path, the map is only in memory. */
  readonly path: string | undefined
  readonly files: Files
  /** The file is up to date. */
  readonly onWritten: () => void
  /** The file cannot be read or written. The map in memory stays usable. */
  readonly onError: (error: Error) => void
}

export class Journal {
  readonly #values = new Map<string, string>()
  readonly #pendingLines: string[] = []
  /** After a crash or a failed write the file is `torn`, and the next write replaces it. */
  #lineCount: number | 'torn' = 0
  #flushing: Promise<void> | undefined

  constructor(private readonly options: JournalOptions) {}

  async load(): Promise<void> {
    const { path, files, onError } = this.options
    if (path === undefined) return

    const content = await files.read(path).catch(onError)
    const lines = (content ?? '').split('\n')
    for (const line of lines.slice(0, -1)) {
      const [key = '', value = ''] = line.slice(1).split('\t')
      if (line.startsWith('+')) this.#values.set(key, value)
      else this.#values.delete(key)
    }
    this.#lineCount = lines.at(-1) === '' ? lines.length : 'torn'
  }

  get size(): number {
    return this.#values.size
  }

  has(key: string): boolean {
    return this.#values.has(key)
  }

  get(key: string): string | undefined {
    return this.#values.get(key)
  }

  entries(): [key: string, value: string][] {
    return [...this.#values]
  }

  set(key: string, value = ''): void {
    if (this.#values.get(key) === value) return
    this.#values.set(key, value)
    this.#enqueue(formatSetLine([key, value]))
  }

  delete(key: string): void {
    if (this.#values.delete(key)) this.#enqueue(`-${key}\n`)
  }

  /** Writes the file if the last attempt failed. */
  retryFailedWrite(): void {
    if (this.#lineCount === 'torn') this.#enqueue('')
  }

  /** Resolves when everything is written. */
  async close(): Promise<void> {
    await this.#flushing
  }

  #enqueue(line: string): void {
    const { path } = this.options
    if (path === undefined) return

    this.#pendingLines.push(line)
    this.#flushing ??= this.#flush(path)
  }

  async #flush(path: string): Promise<void> {
    try {
      while (this.#pendingLines.length > 0) await this.#write(path, this.#pendingLines.splice(0))
      this.options.onWritten()
    } catch (error) {
      this.#lineCount = 'torn'
      this.options.onError(error as Error)
    } finally {
      this.#flushing = undefined
    }
  }

  #write(path: string, lines: readonly string[]): Promise<void> {
    const { files } = this.options
    const maxLines = 2 * this.size + compactionSlackLines
    if (this.#lineCount !== 'torn' && this.#lineCount + lines.length < maxLines) {
      this.#lineCount += lines.length
      return files.append(path, lines.join(''))
    }

    this.#lineCount = this.size
    return files.replace(path, this.entries().map(formatSetLine).join(''))
  }
}

const formatSetLine = ([key, value]: readonly [string, string]): string =>
  value === '' ? `+${key}\n` : `+${key}\t${value}\n`
