/**
 * Files as they will be after a command. Its plan is written into a draft and checked there, before
 * anything on the disk changes.
 */
import { readdirSync, readFileSync, statSync } from 'node:fs'
import { basename, dirname } from 'node:path'
import { decodeText } from '../../control/text-file.ts'
import {
  lacksRights,
  perform,
  refusalOf,
  type Content,
  type FileChange,
  type Step,
} from './disk.ts'

export interface Change extends FileChange {
  /** What changes and why, for the administrator. */
  readonly reasons: readonly string[]
}

/** The content that a text has in UTF-8. */
export const inUtf8 = (text: string): string => Buffer.from(text).toString('latin1')

const isFile = (path: string): boolean =>
  statSync(path, { throwIfNoEntry: false })?.isFile() === true

export class Draft {
  readonly #changes = new Map<string, Change>()
  /** Each file is read once, so that a change follows from exactly the content that it replaces. */
  readonly #found = new Map<string, Content>()
  readonly #steps: Step[] = []

  constructor(
    /**
     * A new file beside these gets the attributes of the first that exists, so that Asterisk can read
     * it and others cannot.
     */
    private readonly models: readonly string[] = [],
  ) {}

  /**
   * Asterisk does not load a file that includes a missing one. So new files come first, and files
   * are deleted last.
   */
  get changes(): Change[] {
    const rankOf = ({ before, after }: Change): number =>
      before === undefined ? 0 : after === undefined ? 2 : 1
    const isNeeded = ({ before, after, secret }: Change): boolean =>
      before !== after || (secret !== undefined && after !== undefined)
    return [...this.#changes.values()].filter(isNeeded).sort((a, b) => rankOf(a) - rankOf(b))
  }

  /** A message for each change that cannot be made. */
  get blockers(): string[] {
    return this.changes.flatMap((change) => {
      const refusal = refusalOf(change)
      const remedy = `Remove the cause, or make the change yourself: ${change.reasons.join('; ')}`
      return refusal === undefined
        ? []
        : [`${change.file} cannot be changed: ${refusal}. ${remedy}.`]
    })
  }

  read(file: string): Content {
    const change = this.#changes.get(file)
    if (change !== undefined) return change.after
    if (!this.#found.has(file)) {
      this.#found.set(file, isFile(file) ? readFileSync(file, 'latin1') : undefined)
    }
    return this.#found.get(file)
  }

  /** The text of a file in any encoding that editors save. */
  readText(file: string): string | undefined {
    const content = this.read(file)
    return content && decodeText(Buffer.from(content, 'latin1')).text
  }

  /** The names in a directory, sorted. */
  list(directory: string): string[] {
    const planned = [...this.#changes.keys()]
      .filter((file) => dirname(file) === directory)
      .map((file) => basename(file))
    const present =
      statSync(directory, { throwIfNoEntry: false })?.isDirectory() === true
        ? readdirSync(directory)
        : []
    return [...new Set([...present, ...planned])].sort()
  }

  /**
   * Without content, the file is deleted. A secret with wrong rights is written again, also with
   * the same content.
   */
  write(
    file: string,
    after: Content,
    reason: string,
    options: Pick<FileChange, 'secret' | 'namedBy' | 'keptAs'> = {},
  ): void {
    const isSame = after === this.read(file)
    const earlier = this.#changes.get(file)
    if (isSame && earlier !== undefined) return

    const { secret } = options
    const changesOnlyRights = isSame && secret !== undefined && lacksRights(file, secret)
    if (isSame && !changesOnlyRights) return

    const reasons = new Set([
      ...(earlier?.reasons ?? []),
      isSame ? 'keep other users from reading it' : reason,
    ])
    const model = this.models.find((each) => dirname(each) === dirname(file) && isFile(each))
    this.#changes.set(file, {
      ...earlier,
      ...options,
      file,
      before: this.#found.get(file),
      after,
      model,
      reasons: [...reasons],
    })
  }

  /**
   * Writes the changes to the disk. Asterisk could start after each step. `commit` or `restore`
   * must follow.
   */
  apply(): void {
    for (const change of this.changes) perform(change, this.#steps)
  }

  /** Drops the earlier files. */
  commit(): void {
    for (const step of this.#steps.splice(0)) step.commit()
  }

  /** Takes back what `apply` has written, also if it failed on the way. */
  restore(): void {
    for (const step of this.#steps.splice(0).reverse()) step.undo()
  }
}
