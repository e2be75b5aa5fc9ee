/** Edits the files of Asterisk in a draft. Nothing reaches the disk until the draft is applied. */
import { statSync } from 'node:fs'
import { join } from 'node:path'
import { refusalOf } from '../../files/disk.ts'
import { Draft, inUtf8 } from '../../files/draft.ts'
import { placeText, type Place, type Section } from '../inspect/asterisk-conf.ts'
import { generatedFiles, Pbx, type ParentFile } from '../inspect/pbx.ts'
import type { RunningAsterisk } from '../inspect/running-asterisk.ts'
import { appended, commentedOut, createdLine, marked, unmarked } from '../marks.ts'

/** What planning has found and cannot change. Each message has a remedy. */
export interface Findings {
  /** What the administrator must change before the plan can be applied. */
  readonly blockers: string[]
  /** What may keep states from flowing. It is printed only if they do not flow. */
  readonly suspects: string[]
  /** What will not work, although states flow. */
  readonly notes: string[]
}

export class ConfigEditor {
  readonly draft: Draft
  /** Reads the files as they are in the draft. */
  readonly pbx: Pbx
  readonly findings: Findings = { blockers: [], suspects: [], notes: [] }
  /** The user other than root who can change the configuration, and so `#include` any file. */
  readonly #owner: number | undefined

  constructor(running: RunningAsterisk) {
    const models = ['pjsip.conf', 'asterisk.conf'].map((name) => join(running.directory, name))
    this.draft = new Draft(models)
    this.pbx = new Pbx(running, this.draft)
    this.#owner = [running.directory, ...models]
      .map((path) => statSync(path, { throwIfNoEntry: false })?.uid)
      .find(Boolean)
  }

  /** Writes a generated file, and makes Asterisk read it exactly once. */
  writeGenerated(
    parent: ParentFile,
    content: string,
    reason: string,
    { isSecret = false } = {},
  ): void {
    const options = isSecret ? { secret: { ...this.pbx.running.user, mode: 0o600 } } : {}
    this.draft.write(this.pbx.generatedPathOf(parent), inUtf8(content), reason, options)

    if (this.#includeCount(parent) > 1) this.#removeInclude(parent)
    if (this.#includeCount(parent) === 0) this.#addInclude(parent)
    else this.#makeIncludeOptional(parent)
  }

  removeGenerated(parent: ParentFile): void {
    this.#removeInclude(parent)
    this.draft.write(this.pbx.generatedPathOf(parent), undefined, 'remove the file')
  }

  appendToSection({ name, end }: Section, line: string, why: string): void {
    const reason = `add "${line}" to [${name}], ${why}`
    if (this.pbx.isEditable(end.file)) {
      this.#edit(end.file, reason, (lines) => lines.toSpliced(end.line, 0, marked(line)))
    } else {
      const remedy = 'FreePBX writes this file, so make the change in its GUI'
      this.findings.blockers.push(`${placeText(end)}: ${reason}. ${remedy}.`)
    }
  }

  commentOut({ file, line }: Place, why: string): void {
    const text = this.draft.read(file)!.split('\n')[line - 1]!
    const reason = `comment out "${text.trim()}", ${why}`
    this.#edit(file, reason, (lines) => lines.with(line - 1, commentedOut(text)))
  }

  /** Reverts all that the setup has ever written into the files of Asterisk. */
  revertAll(): void {
    const parents = Object.keys(generatedFiles) as ParentFile[]
    for (const parent of parents) this.removeGenerated(parent)

    const files = [...parents, 'acl.conf', 'modules.conf'].flatMap(
      (name) => this.pbx.readConf(name).files,
    )
    for (const file of files) this.#edit(file, 'revert the changes of the setup', unmarked)
  }

  #includeCount(parent: ParentFile): number {
    const generated = this.pbx.generatedPathOf(parent)
    return this.pbx.readConf(parent).files.filter((file) => file === generated).length
  }

  #addInclude(parent: ParentFile): void {
    const { pbx, draft } = this
    // FreePBX writes the parent itself, and includes a file that it leaves to administrators.
    const custom = pbx.pathOf(parent.replace('.conf', '_custom.conf'))
    const file = pbx.readConf(parent).files.includes(custom) ? custom : pbx.pathOf(parent)
    const line = `#tryinclude ${generatedFiles[parent]}`
    const reason = `add "${line}"`

    if (draft.read(file) === undefined) draft.write(file, `${createdLine}\n`, reason)
    this.#edit(file, reason, (lines) => appended(lines, line))

    if (this.#includeCount(parent) === 0) {
      this.findings.blockers.push(
        `${file} ends inside a comment that begins with ";--": end it with "--;".`,
      )
    }
  }

  /**
   * Asterisk stops reading at an `#include` whose file is missing, as after the restore of a
   * backup. Earlier releases wrote such a line.
   */
  #makeIncludeOptional(parent: ParentFile): void {
    const required = `#include ${generatedFiles[parent]}`
    const optional = `#tryinclude ${generatedFiles[parent]}`
    for (const file of this.pbx.readConf(parent).files) {
      if (this.draft.read(file)?.includes(required) !== true || !this.#isWritable(file)) continue
      this.#edit(file, `change "${required}" to "${optional}"`, (lines) =>
        lines.map((line) => (line.trim() === required ? line.replace(required, optional) : line)),
      )
    }
  }

  #removeInclude(parent: ParentFile): void {
    const name = generatedFiles[parent]
    const isInclude = (line: string): boolean =>
      /^\s*#(try)?include\s/.test(line) && line.includes(name)
    for (const file of this.pbx.readConf(parent).files) {
      this.#edit(file, `remove the line that includes ${name}`, (lines) =>
        lines.filter((line) => !isInclude(line)),
      )
    }
  }

  /** Changes the lines of a file if it exists. If `change` returns none, the file is deleted. */
  #edit(file: string, reason: string, change: (lines: string[]) => string[] | undefined): void {
    const lines = this.draft.read(file)?.split('\n')
    if (lines === undefined) return
    this.draft.write(file, change(lines)?.join('\n'), reason, { namedBy: this.#includerOf(file) })
  }

  #isWritable(file: string): boolean {
    const content = this.draft.read(file)
    const change = { file, before: content, after: content, namedBy: this.#includerOf(file) }
    return this.pbx.isEditable(file) && refusalOf(change) === undefined
  }

  #includerOf(file: string): number | undefined {
    return this.pbx.isInDirectory(file) ? undefined : this.#owner
  }
}
