/**
 * A read-only view of the Asterisk on this machine: what it has loaded, and its configuration
 * files. Files are read through the `Draft` of pending edits, so the view includes the changes
 * planned so far.
 */
import { basename, join } from 'node:path'
import {
  isTrue,
  readAsteriskConf,
  findSettingValue,
  type AsteriskConf,
  type FileReader,
} from './asterisk-conf.ts'
import type { RunningAsterisk } from './running-asterisk.ts'

/** Maps each Asterisk configuration file to the generated file that the setup makes it include. */
export const generatedFiles = {
  'pjsip.conf': 'pjsip_lampfield.conf',
  'pjsip_wizard.conf': 'wizard_lampfield.conf',
  'extensions.conf': 'extensions_lampfield.conf',
} as const

export type ParentFile = keyof typeof generatedFiles

export class Pbx {
  readonly isFreepbx: boolean

  constructor(
    readonly running: RunningAsterisk,
    readonly files: FileReader,
  ) {
    const dialplan = files.read(this.pathOf('extensions.conf')) ?? ''
    this.isFreepbx = /^#include +"?extensions_additional\.conf/m.test(dialplan)
  }

  get pollsMailboxes(): boolean {
    return isTrue(findSettingValue(this.readConf('voicemail.conf'), 'general', 'pollmailboxes'))
  }

  pathOf(name: string): string {
    return join(this.running.configDirectory, name)
  }

  generatedPathOf(parent: ParentFile): string {
    return this.pathOf(generatedFiles[parent])
  }

  readConf(name: string): AsteriskConf {
    return readAsteriskConf(this.files, this.running.configDirectory, name)
  }

  isInConfigDirectory(file: string): boolean {
    return file.startsWith(this.pathOf('/'))
  }

  isGenerated(file: string): boolean {
    return Object.values(generatedFiles).some((name) => this.pathOf(name) === file)
  }

  /**
   * Whether a change to this file will persist. FreePBX regenerates all but its `custom` files on
   * every "Apply Config".
   */
  isEditable(file: string): boolean {
    return !this.isFreepbx || basename(file).includes('custom')
  }
}
