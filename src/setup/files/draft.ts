/**
 * Files as they will be after a command. Its plan is written into a draft and checked there, before
 * anything on the disk changes.
 */
import { readdirSync, readFileSync, statSync } from 'node:fs'
import { basename, dirname } from 'node:path'
import { decodeText } from '../../user-io/text-file.ts'
import {
  hasWrongPermissions,
  applyChange,
  changeErrorMessage,
  type FileContent,
  type FileChange,
  type UndoableStep,
} from './disk.ts'

export interface PlannedChange extends FileChange {
  /** What changes and why, for the administrator. */
  readonly reasons: readonly string[]
}

/** The content that a text has in UTF-8. */
export const toUtf8Content = (text: string): string => Buffer.from(text).toString('latin1')

const isFile = (path: string): boolean =>
  statSync(path, { throwIfNoEntry: false })?.isFile() === true

export class Draft {
  readonly #changes = new Map<string, PlannedChange>()
  /** Each file is read once, so that a change follows from exactly the content that it replaces. */
  readonly #originalContents = new Map<string, FileContent>()
  readonly #appliedSteps: UndoableStep[] = []

  constructor(
    /**
     * A new file beside these gets the attributes of the first that exists, so that Asterisk can read
     * it and others cannot.
     */
    private readonly templateFiles: readonly string[] = [],
  ) {}

  /**
   * Asterisk does not load a file that includes a missing one. So new files come first, and files
   * are deleted last.
   */
  get changes(): PlannedChange[] {
    const rankOf = ({ before, after }: PlannedChange): number =>
      before === undefined ? 0 : after === undefined ? 2 : 1
    const isNeeded = ({ before, after, secretPermissions }: PlannedChange): boolean =>
      before !== after || (secretPermissions !== undefined && after !== undefined)
    return [...this.#changes.values()].filter(isNeeded).sort((a, b) => rankOf(a) - rankOf(b))
  }

  /** A message for each change that cannot be made. */
  get blockers(): string[] {
    return this.changes.flatMap((change) => {
      const errorMessage = changeErrorMessage(change)
      const remedy = `Remove the cause, or make the change yourself: ${change.reasons.join('; ')}`
      return errorMessage === undefined
        ? []
        : [`${change.file} cannot be changed: ${errorMessage}. ${remedy}.`]
    })
  }

  read(file: string): FileContent {
    const change = this.#changes.get(file)
    if (change !== undefined) return change.after
    if (!this.#originalContents.has(file)) {
      this.#originalContents.set(file, isFile(file) ? readFileSync(file, 'latin1') : undefined)
    }
    return this.#originalContents.get(file)
  }

  /** The text of a file in any encoding that editors save. */
  readText(file: string): string | undefined {
    const content = this.read(file)
    return content && decodeText(Buffer.from(content, 'latin1')).text
  }

  /** The names in a directory, sorted. */
  list(directory: string): string[] {
    const plannedNames = [...this.#changes.keys()]
      .filter((file) => dirname(file) === directory)
      .map((file) => basename(file))
    const existingNames =
      statSync(directory, { throwIfNoEntry: false })?.isDirectory() === true
        ? readdirSync(directory)
        : []
    return [...new Set([...existingNames, ...plannedNames])].sort()
  }

  /**
   * Without content, the file is deleted. A secret with wrong rights is written again, also with
   * the same content.
   */
  write(
    file: string,
    after: FileContent,
    reason: string,
    options: Pick<FileChange, 'secretPermissions' | 'pathChosenByUid' | 'backupSuffix'> = {},
  ): void {
    const isUnchanged = after === this.read(file)
    const earlierChange = this.#changes.get(file)
    if (isUnchanged && earlierChange !== undefined) return

    const { secretPermissions } = options
    const changesOnlyPermissions =
      isUnchanged && secretPermissions !== undefined && hasWrongPermissions(file, secretPermissions)
    if (isUnchanged && !changesOnlyPermissions) return

    const reasons = new Set([
      ...(earlierChange?.reasons ?? []),
      isUnchanged ? 'keep other users from reading it' : reason,
    ])
    const templateFile = this.templateFiles.find(
      (candidate) => dirname(candidate) === dirname(file) && isFile(candidate),
    )
    this.#changes.set(file, {
      ...earlierChange,
      ...options,
      file,
      before: this.#originalContents.get(file),
      after,
      templateFile,
      reasons: [...reasons],
    })
  }

  /**
   * Writes the changes to the disk. Asterisk could start after each step. `commit` or `restore`
   * must follow.
   */
  apply(): void {
    for (const change of this.changes) applyChange(change, this.#appliedSteps)
  }

  /** Drops the earlier files. */
  commit(): void {
    for (const step of this.#appliedSteps.splice(0)) step.commit()
  }

  /** Takes back what `apply` has written, also if it failed on the way. */
  restore(): void {
    for (const step of this.#appliedSteps.splice(0).reverse()) step.undo()
  }
}
