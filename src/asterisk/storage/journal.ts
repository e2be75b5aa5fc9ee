/** Names, each with a text, that survive a crash of the node. */
import type { Files } from '../sip/udp.ts'

/** The file is written anew when it has so many lines more than twice the number of names. */
const spareLines = 10_000

export interface JournalOptions {
  /** Without a path, the names are only in memory. */
  readonly path: string | undefined
  readonly files: Files
  /** Hears that the file cannot be read or written, and with undefined that it was written. */
  readonly failed: (error: Error | undefined) => void
}

/**
 * The file has a line `+name`, `+name<tab>text` or `-name` for each change. Neither a name nor a
 * text has control characters.
 */
export class Journal {
  readonly #options: JournalOptions
  readonly #texts = new Map<string, string>()
  #unwritten: string[] = []
  #lines = 0
  #writing: Promise<void> | undefined

  constructor(options: JournalOptions) {
    this.#options = options
  }

  async load(): Promise<void> {
    const { path, files, failed } = this.#options
    if (path === undefined) return
    const lines = ((await files.read(path).catch(failed)) ?? '').split('\n')
    for (const line of lines.slice(0, -1)) {
      const [name = '', text = ''] = line.slice(1).split('\t')
      if (line.startsWith('+')) this.#texts.set(name, text)
      else this.#texts.delete(name)
    }
    // A crash can leave half a line at the end. The next write then replaces the file.
    this.#lines = lines.at(-1) === '' ? lines.length : Number.POSITIVE_INFINITY
  }

  get size(): number {
    return this.#texts.size
  }

  has(name: string): boolean {
    return this.#texts.has(name)
  }

  names(): string[] {
    return [...this.#texts.keys()]
  }

  get(name: string): string | undefined {
    return this.#texts.get(name)
  }

  set(name: string, text = ''): void {
    if (this.#texts.get(name) === text) return
    this.#texts.set(name, text)
    this.#write(lineOf([name, text]))
  }

  delete(name: string): void {
    if (this.#texts.delete(name)) this.#write(`-${name}\n`)
  }

  /** Writes the file if the last attempt failed. */
  retry(): void {
    if (this.#lines === Number.POSITIVE_INFINITY) this.#write('')
  }

  /** Resolves when everything is written. */
  async close(): Promise<void> {
    await this.#writing
  }

  #write(line: string): void {
    const { path } = this.#options
    if (path === undefined) return
    this.#unwritten.push(line)
    this.#writing ??= this.#writeAll(path)
  }

  async #writeAll(path: string): Promise<void> {
    const { files, failed } = this.#options
    try {
      while (this.#unwritten.length > 0) {
        const lines = this.#unwritten
        this.#unwritten = []
        this.#lines += lines.length
        if (this.#lines < 2 * this.#texts.size + spareLines) {
          await files.append(path, lines.join(''))
        } else {
          this.#lines = this.#texts.size
          await files.replace(path, Array.from(this.#texts, lineOf).join(''))
        }
      }
      failed(undefined)
    } catch (error) {
      // The next write replaces the file.
      this.#lines = Number.POSITIVE_INFINITY
      failed(error as Error)
    } finally {
      this.#writing = undefined
    }
  }
}

const lineOf = ([name, text]: readonly [string, string]): string =>
  text === '' ? `+${name}\n` : `+${name}\t${text}\n`
