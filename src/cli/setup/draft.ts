/** Files as they will be after the setup. The plan is written into a draft and checked there, before anything on the disk changes. */
import {
  chmodSync,
  chownSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  realpathSync,
  renameSync,
  rmdirSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { basename, dirname, join } from 'node:path'

/** The content of a file with one character for each byte, since people write names in any encoding. Undefined if there is no such file. */
type Content = string | undefined

export interface Change {
  readonly file: string
  readonly before: Content
  readonly after: Content
  /** What changes and why, for the administrator. */
  readonly reasons: readonly string[]
}

/** The content that a text has in UTF-8. */
export const inUtf8 = (text: string): string => Buffer.from(text).toString('latin1')

export class Draft {
  readonly #changes = new Map<string, Change>()
  /** A new file beside these gets the owner and the mode of the first that exists, so that Asterisk can read it and others cannot. */
  readonly #models: readonly string[]
  /** New files that get the owner and the mode of another one. */
  readonly #likes = new Map<string, string>()
  /** What `restore` does, in the order of `apply`. */
  #undoing: (() => void)[] = []

  constructor(models: readonly string[]) {
    this.#models = models
  }

  /** Asterisk does not load a file that includes a missing one. So new files come first, and files are deleted last. */
  get changes(): Change[] {
    const rankOf = ({ before, after }: Change): number => (before === undefined ? 0 : after === undefined ? 2 : 1)
    return [...this.#changes.values()].filter(({ before, after }) => before !== after).sort((a, b) => rankOf(a) - rankOf(b))
  }

  read(file: string): Content {
    const change = this.#changes.get(file)
    if (change !== undefined) return change.after
    return statSync(file, { throwIfNoEntry: false })?.isFile() === true ? readFileSync(file, 'latin1') : undefined
  }

  /** The names in a directory, sorted. */
  list(directory: string): string[] {
    const planned = [...this.#changes.keys()].filter((file) => dirname(file) === directory).map((file) => basename(file))
    const present = statSync(directory, { throwIfNoEntry: false })?.isDirectory() === true ? readdirSync(directory) : []
    return [...new Set([...present, ...planned])].sort()
  }

  /** Without content, the file is deleted. */
  write(file: string, after: Content, reason: string): void {
    const { before, reasons } = this.#changes.get(file) ?? { before: this.read(file), reasons: [] }
    if (after !== this.read(file)) this.#changes.set(file, { file, before, after, reasons: [...new Set([...reasons, reason])] })
  }

  /** Writes a file that gets the owner and the mode of the model. */
  writeLike(file: string, model: string, content: string, reason: string): void {
    this.#likes.set(file, model)
    this.write(file, content, reason)
  }

  /** Changes the lines of a file that exists. */
  edit(file: string, reason: string, change: (lines: string[]) => string[]): void {
    const lines = this.read(file)?.split('\n')
    if (lines !== undefined) this.write(file, change(lines).join('\n'), reason)
  }

  /** Writes the changes to the disk. Asterisk could start after each step. */
  apply(): void {
    for (const { file, before, after } of this.changes) {
      const directory = dirname(file)
      if (mkdirSync(directory, { recursive: true }) !== undefined) this.#undoing.push(() => rmdirSync(directory))
      const model = this.#likes.get(file) ?? [file, ...this.#models].find((each) => dirname(each) === directory && existsSync(each))
      const rights = model === undefined ? undefined : statSync(model)
      put(file, after, rights)
      this.#undoing.push(() => put(file, before, rights))
    }
  }

  /** Takes back what `apply` has written, also if it failed on the way. */
  restore(): void {
    for (const undo of this.#undoing.toReversed()) undo()
    this.#undoing = []
  }
}

interface Rights {
  readonly uid: number
  readonly gid: number
  readonly mode: number
}

/** Replaces a file in one step, so that it is never half-written. */
function put(file: string, content: Content, rights: Rights | undefined): void {
  if (content === undefined) return rmSync(file, { force: true })
  // A link stays a link.
  const target = existsSync(file) ? realpathSync(file) : file
  // No wildcard of an #include matches a hidden file.
  const next = join(dirname(target), `.${basename(target)}.new`)
  try {
    writeFileSync(next, content, { encoding: 'latin1', mode: 0o600, flush: true })
    if (rights !== undefined) chownSync(next, rights.uid, rights.gid)
    chmodSync(next, rights?.mode ?? 0o644)
    renameSync(next, target)
  } finally {
    rmSync(next, { force: true })
  }
}
