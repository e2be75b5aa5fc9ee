/**
 * The edits that `lampfield asterisk setup` makes to Asterisk's configuration files, such as adding
 * an include or commenting out a line. They are collected in memory, in a `Draft`, and reach the
 * disk only when that draft is applied.
 */
import { spawnSync } from 'node:child_process'
import { statSync } from 'node:fs'
import { join } from 'node:path'
import { changeErrorMessage } from '../../files/disk.ts'
import { Draft, toUtf8Content } from '../../files/draft.ts'
import { formatLocation, type SourceLocation, type Section } from '../inspect/asterisk-conf.ts'
import { generatedFiles, Pbx, type ParentFile } from '../inspect/pbx.ts'
import type { RunningAsterisk } from '../inspect/running-asterisk.ts'
import {
  appendLine,
  commentOutLine,
  createdFileMarker,
  markLine,
  revertMarkedLines,
} from '../marks.ts'

/**
 * Problems found during planning that the setup cannot fix itself. Each message includes a remedy.
 */
export interface PlanFindings {
  /** Problems that the administrator must fix before the setup can change any file. */
  readonly blockers: string[]
  /**
   * Conditions that might stop Asterisk and the node from exchanging states. They are only printed
   * if the exchange does fail.
   */
  readonly possibleCauses: string[]
  /**
   * Limitations to tell the administrator about: things that will not work even though states are
   * exchanged.
   */
  readonly notes: string[]
}

/** Lists the files to which `fwconsole chown` gives other permissions than FreePBX's usual ones. */
const freepbxPermissionsFile = 'freepbx_chown.conf'

export class ConfigEditor {
  readonly draft: Draft
  /** View of Asterisk's configuration that includes the edits made so far. */
  readonly pbx: Pbx
  readonly findings: PlanFindings = { blockers: [], possibleCauses: [], notes: [] }
  /**
   * The ID of the non-root user, if any, who owns Asterisk's configuration. That user could trick
   * root into editing any file by naming it in an `#include`. An included file outside the
   * configuration directory is therefore edited only if that user owns the file or its directory.
   */
  readonly #configOwnerUid: number | undefined

  constructor(running: RunningAsterisk) {
    const templateFiles = ['pjsip.conf', 'asterisk.conf'].map((name) =>
      join(running.configDirectory, name),
    )
    this.draft = new Draft(templateFiles)
    this.pbx = new Pbx(running, this.draft)
    this.#configOwnerUid = [running.configDirectory, ...templateFiles]
      .map((path) => statSync(path, { throwIfNoEntry: false })?.uid)
      .find(Boolean)
  }

  /**
   * Writes the setup's own file, such as pjsip_lampfield.conf, and makes sure that `parent`
   * (pjsip.conf in this example) includes it exactly once.
   */
  writeGenerated(
    parent: ParentFile,
    content: string,
    reason: string,
    { isSecret = false } = {},
  ): void {
    const options = isSecret ? { secretPermissions: { ...this.pbx.running.user, mode: 0o600 } } : {}
    this.draft.write(this.pbx.generatedPathOf(parent), toUtf8Content(content), reason, options)
    if (isSecret && this.pbx.isFreepbx) this.#keepPrivateInFreepbx(this.pbx.generatedPathOf(parent))

    if (this.#includeCount(parent) > 1) this.#removeInclude(parent)
    if (this.#includeCount(parent) === 0) this.#addInclude(parent)
    else this.#makeIncludeOptional(parent)
  }

  removeGenerated(parent: ParentFile): void {
    this.#removeInclude(parent)
    this.draft.write(this.pbx.generatedPathOf(parent), undefined, 'remove the file')
  }

  appendToSection({ name, endLocation }: Section, line: string, explanation: string): void {
    const reason = `add "${line}" to [${name}], ${explanation}`
    if (this.pbx.isEditable(endLocation.file)) {
      this.#editLines(endLocation.file, reason, (lines) =>
        lines.toSpliced(endLocation.line, 0, markLine(line)),
      )
    } else {
      const remedy = 'FreePBX writes this file, so make the change in its GUI'
      this.findings.blockers.push(`${formatLocation(endLocation)}: ${reason}. ${remedy}.`)
    }
  }

  commentOut({ file, line }: SourceLocation, explanation: string): void {
    const text = this.draft.read(file)!.split('\n')[line - 1]!
    const reason = `comment out "${text.trim()}", ${explanation}`
    this.#editLines(file, reason, (lines) => lines.with(line - 1, commentOutLine(text)))
  }

  /** Reverts every change that any run of the setup has made to Asterisk's files. */
  revertAll(): void {
    const parents = Object.keys(generatedFiles) as ParentFile[]
    for (const parent of parents) this.removeGenerated(parent)

    const files = [...parents, 'acl.conf', 'modules.conf', freepbxPermissionsFile].flatMap(
      (name) => this.pbx.readConf(name).files,
    )
    for (const file of files) {
      this.#editLines(file, 'revert the changes of the setup', revertMarkedLines)
    }
  }

  /** FreePBX makes its configuration files readable for all users at each start, unless told not to. */
  #keepPrivateInFreepbx(secretFile: string): void {
    const { pbx, draft } = this
    const hasRule = pbx
      .readConf(freepbxPermissionsFile)
      .sections.flatMap(({ name, variables }) => (name === 'custom' ? variables : []))
      .some(({ name, value }) => name === 'file' && value.startsWith(`${secretFile},`))
    if (hasRule) return

    const [user, group] = ['-un', '-gn'].map((flag) => {
      const { stdout } = spawnSync('id', [flag, String(pbx.running.user.uid)], { encoding: 'utf8' })
      return stdout.trim() || 'asterisk'
    })
    // FreePBX merges sections of the same name, so the file may already have a [custom].
    const ruleLines = ['[custom]', `file = ${secretFile},0600,${user},${group}`].map(markLine)

    const file = pbx.pathOf(freepbxPermissionsFile)
    const reason = 'keep "fwconsole chown" from letting other users read the password of the node'
    if (draft.read(file) === undefined) draft.write(file, `${createdFileMarker}\n`, reason)
    this.#editLines(file, reason, (lines) => ruleLines.reduce(appendLine, lines))
  }

  #includeCount(parent: ParentFile): number {
    const generated = this.pbx.generatedPathOf(parent)
    return this.pbx.readConf(parent).files.filter((file) => file === generated).length
  }

  #addInclude(parent: ParentFile): void {
    const { pbx, draft } = this
    // On FreePBX, put the include line into the `_custom.conf` file, such as pjsip_custom.conf.
    // FreePBX regenerates the main file, so a line added there would be lost.
    const customFile = pbx.pathOf(parent.replace('.conf', '_custom.conf'))
    const file = pbx.readConf(parent).files.includes(customFile) ? customFile : pbx.pathOf(parent)
    const line = `#tryinclude ${generatedFiles[parent]}`
    const reason = `add "${line}"`

    if (draft.read(file) === undefined) draft.write(file, `${createdFileMarker}\n`, reason)
    this.#editLines(file, reason, (lines) => appendLine(lines, line))

    if (this.#includeCount(parent) === 0) {
      this.findings.blockers.push(
        `${file} ends inside a comment that begins with ";--": end it with "--;".`,
      )
    }
  }

  /**
   * Replaces the `#include` line that earlier Lampfield releases wrote with a `#tryinclude` line.
   * Asterisk stops reading at an `#include` whose file is missing, which can happen after a backup
   * is restored.
   */
  #makeIncludeOptional(parent: ParentFile): void {
    const requiredInclude = `#include ${generatedFiles[parent]}`
    const optionalInclude = `#tryinclude ${generatedFiles[parent]}`
    for (const file of this.pbx.readConf(parent).files) {
      if (this.draft.read(file)?.includes(requiredInclude) !== true || !this.#isWritable(file)) {
        continue
      }
      this.#editLines(file, `change "${requiredInclude}" to "${optionalInclude}"`, (lines) =>
        lines.map((line) =>
          line.trim() === requiredInclude ? line.replace(requiredInclude, optionalInclude) : line,
        ),
      )
    }
  }

  #removeInclude(parent: ParentFile): void {
    const name = generatedFiles[parent]
    const isInclude = (line: string): boolean =>
      /^\s*#(try)?include\s/.test(line) && line.includes(name)
    for (const file of this.pbx.readConf(parent).files) {
      this.#editLines(file, `remove the line that includes ${name}`, (lines) =>
        lines.filter((line) => !isInclude(line)),
      )
    }
  }

  /**
   * Replaces the lines of a file with the result of `transform`, or deletes the file if the result
   * is undefined. Does nothing if the file does not exist.
   */
  #editLines(
    file: string,
    reason: string,
    transform: (lines: string[]) => string[] | undefined,
  ): void {
    const lines = this.draft.read(file)?.split('\n')
    if (lines === undefined) return
    this.draft.write(file, transform(lines)?.join('\n'), reason, {
      pathChosenByUid: this.#includerUidOf(file),
    })
  }

  #isWritable(file: string): boolean {
    const content = this.draft.read(file)
    const change = {
      file,
      before: content,
      after: content,
      pathChosenByUid: this.#includerUidOf(file),
    }
    return this.pbx.isEditable(file) && changeErrorMessage(change) === undefined
  }

  #includerUidOf(file: string): number | undefined {
    return this.pbx.isInConfigDirectory(file) ? undefined : this.#configOwnerUid
  }
}
