/**
 * A crash-safe map of strings, in which a node persists what it knows about its Asterisk. The map
 * is stored as an append-only log with compaction. Each change adds one line to the file: `+key`,
 * `+key<tab>value` or `-key`. Keys and values must not contain control characters.
 */
import type { Files } from './files.ts'

/**
 * The journal file is compacted when its line count reaches twice the number of keys, plus this
 * many lines. The extra lines prevent a small journal from being rewritten constantly.
 */
const compactionSlackLines = 10_000

export interface JournalOptions {
  /** Path of the journal file. If undefined, the map exists only in memory. */
  readonly path: string | undefined
  readonly files: Files
  /** Called when all pending changes have been written to the file. */
  readonly onWritten: () => void
  /** Called when the file cannot be read or written. The in-memory map remains usable. */
  readonly onError: (error: Error) => void
}

export class Journal {
  readonly #values = new Map<string, string>()
  readonly #pendingLines: string[] = []
  /**
   * Number of lines in the file, or `torn` if a crash or a failed write may have left a partial
   * line. The next write replaces a torn file instead of appending to it.
   */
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

  /** Rewrites the file if the last write failed or was cut short. */
  retryFailedWrite(): void {
    if (this.#lineCount === 'torn') this.#enqueue('')
  }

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
