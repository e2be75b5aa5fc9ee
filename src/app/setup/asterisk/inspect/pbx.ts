/**
 * A read-only view of the Asterisk on this machine: its loaded modules and objects, and its
 * configuration files. The view includes the file edits that `lampfield asterisk setup` has planned
 * in memory but not yet written to disk.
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

/**
 * The files that the setup generates, keyed by the Asterisk configuration file that includes each
 * one.
 */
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
   * Whether the setup can edit this file without the edit being overwritten later. FreePBX
   * regenerates most configuration files on every "Apply Config", so on FreePBX only files with
   * `custom` in their name are considered safe.
   */
  isEditable(file: string): boolean {
    return !this.isFreepbx || basename(file).includes('custom')
  }
}
