/**
 * An Asterisk while the setup plans for it: what it has loaded, a draft of its files, and what only
 * the administrator can change.
 */
import { statSync } from 'node:fs'
import { basename, join } from 'node:path'
import { refusalOf } from '../../files/disk.ts'
import { Draft, inUtf8 } from '../../files/draft.ts'
import {
  placeText,
  readAsteriskConf,
  type AsteriskConf,
  type Place,
  type Section,
} from '../inspect/asterisk-conf.ts'
import { appended, madeLine, marked, switchedOff, unmarked } from '../marks.ts'
import type { Survey } from '../inspect/running-asterisk.ts'

/** The files of the setup, by the file of Asterisk that must include each. */
const parts = {
  'pjsip.conf': 'pjsip_lampfield.conf',
  'pjsip_wizard.conf': 'wizard_lampfield.conf',
  'extensions.conf': 'extensions_lampfield.conf',
} as const

type Including = keyof typeof parts

export class Site {
  readonly running: Survey
  readonly draft: Draft
  readonly isFreepbx: boolean
  /** What the administrator must change first. Each sentence names the file and the line. */
  readonly obstacles: string[] = []
  /** What may keep states from flowing. It is told if they do not flow. */
  readonly suspects: string[] = []
  /** What will not work, although states flow. */
  readonly notes: string[] = []
  /**
   * The user who can change the configuration, and with an `#include` name any file of this
   * machine.
   */
  readonly #owner: number | undefined

  constructor(running: Survey) {
    this.running = running
    const models = [this.at('pjsip.conf'), this.at('asterisk.conf')]
    this.draft = new Draft(models)
    this.#owner = [running.directory, ...models]
      .map((path) => statSync(path, { throwIfNoEntry: false })?.uid)
      .find(Boolean)
    this.isFreepbx = /^#include +"?extensions_additional\.conf/m.test(
      this.draft.read(this.at('extensions.conf')) ?? '',
    )
  }

  at(name: string): string {
    return join(this.running.directory, name)
  }

  /** A configuration file as it stands in the draft. */
  conf(name: string): AsteriskConf {
    return readAsteriskConf(this.draft, this.running.directory, name)
  }

  /** The file of the setup that belongs to a file of Asterisk. */
  partOf(including: Including): string {
    return this.at(parts[including])
  }

  isPart(file: string): boolean {
    return Object.values(parts).some((name) => this.at(name) === file)
  }

  /**
   * Writes a file of the setup, and makes Asterisk read it exactly once. Only Asterisk can read one
   * with a password.
   */
  writePart(including: Including, text: string, reason: string, hasPassword = false): void {
    const part = this.partOf(including)
    const readings = (): number => this.conf(including).files.filter((file) => file === part).length
    this.draft.write(
      part,
      inUtf8(text),
      reason,
      hasPassword ? { secret: { ...this.running.user, mode: 0o600 } } : {},
    )
    if (readings() > 1) this.#removeInclude(including)
    if (readings() > 0) return this.#tolerateLoss(including)
    // FreePBX writes pjsip.conf and extensions.conf itself, and leaves a file of each to
    // administrators.
    const custom = this.at(including.replace('.conf', '_custom.conf'))
    const file = this.conf(including).files.includes(custom) ? custom : this.at(including)
    const line = `#tryinclude ${parts[including]}`
    if (this.draft.read(file) === undefined) {
      this.draft.write(file, `${madeLine}\n`, `add "${line}"`)
    }
    this.#edit(file, `add "${line}"`, (lines) => appended(lines, line))
    if (readings() === 0) {
      this.obstacles.push(
        `${file} ends inside a comment that begins with ";--": end it with "--;".`,
      )
    }
  }

  removePart(including: Including): void {
    this.#removeInclude(including)
    this.draft.write(this.partOf(including), undefined, 'remove the file')
  }

  /** Whether a line stays in this file. FreePBX writes the others anew at each "Apply Config". */
  canEdit(file: string): boolean {
    return !this.isFreepbx || basename(file).includes('custom')
  }

  /** Adds a line at the end of a section. */
  addLine({ name, end }: Section, line: string, why: string): void {
    const reason = `add "${line}" to [${name}], ${why}`
    if (this.canEdit(end.file)) {
      this.#edit(end.file, reason, (lines) => lines.toSpliced(end.line, 0, marked(line)))
    } else {
      this.obstacles.push(
        `${placeText(end)}: ${reason}. FreePBX writes this file, so make the change in its web page.`,
      )
    }
  }

  /** Turns a line into a comment. */
  switchOff({ file, line }: Place, why: string): void {
    const text = this.draft.read(file)!.split('\n')[line - 1]!
    this.#edit(file, `switch off "${text.trim()}", ${why}`, (lines) =>
      lines.with(line - 1, switchedOff(text)),
    )
  }

  /** Takes back all that the setup has ever written into the files of Asterisk. */
  removeAll(): void {
    const includings = Object.keys(parts) as Including[]
    for (const including of includings) this.removePart(including)
    for (const file of [...includings, 'acl.conf', 'modules.conf'].flatMap(
      (name) => this.conf(name).files,
    )) {
      this.#edit(file, 'take back the lines of the setup', unmarked)
    }
  }

  /** Changes the lines of a file that exists. Without lines, it is deleted. */
  #edit(file: string, reason: string, change: (lines: string[]) => string[] | undefined): void {
    const lines = this.draft.read(file)?.split('\n')
    if (lines !== undefined) {
      this.draft.write(file, change(lines)?.join('\n'), reason, { namedBy: this.#namerOf(file) })
    }
  }

  #namerOf(file: string): number | undefined {
    return file.startsWith(this.at('/')) ? undefined : this.#owner
  }

  /**
   * Asterisk stops reading at an `#include` whose file is missing, as after the restore of a
   * backup. Earlier releases wrote such a line.
   */
  #tolerateLoss(including: Including): void {
    const old = `#include ${parts[including]}`
    const line = `#tryinclude ${parts[including]}`
    for (const file of this.conf(including).files) {
      const content = this.draft.read(file)
      if (content?.includes(old) !== true || !this.canEdit(file)) continue
      if (
        refusalOf({ file, before: content, after: content, namedBy: this.#namerOf(file) }) !==
        undefined
      ) {
        continue
      }
      this.#edit(file, `change "${old}" to "${line}"`, (lines) =>
        lines.map((each) => (each.trim() === old ? each.replace(old, line) : each)),
      )
    }
  }

  #removeInclude(including: Including): void {
    const name = parts[including]
    const isInclude = (line: string): boolean =>
      /^\s*#(try)?include\s/.test(line) && line.includes(name)
    for (const file of this.conf(including).files) {
      this.#edit(file, `remove the line that includes ${name}`, (lines) =>
        lines.filter((line) => !isInclude(line)),
      )
    }
  }
}
