/** The lines of lampfield.conf that the setup writes. What the administrator has set stays. */
import { dirname } from 'node:path'
import type { AsteriskSettings } from '../../../asterisk/settings.ts'
import { readConf } from '../../configuration/conf-file.ts'
import {
  configurationFile,
  faultsError,
  readConfiguration,
  type Flags,
  type SettingView,
} from '../../configuration/configuration.ts'
import { bridgeSettings, path } from '../../configuration/settings.ts'
import { Draft, inUtf8 } from '../../files/draft.ts'
import { appended, isMarked, madeLine, marked, unmarked } from '../marks.ts'

const header = /^\s*\[asterisk\]/i

export class NodeConf {
  readonly file: string
  /** As they are now. */
  readonly settings: AsteriskSettings
  readonly isOff: boolean
  readonly #views: readonly SettingView[]
  readonly #lines: readonly string[]

  constructor(flags: Flags, env: NodeJS.ProcessEnv) {
    const configuration = readConfiguration(flags, env)
    if (configuration.faults.length > 0) throw faultsError(configuration)
    this.file = configurationFile(flags, env)
    this.settings = bridgeSettings(configuration.settings)
    this.isOff = configuration.settings.asterisk.mode === 'off'
    this.#views = configuration.views
    this.#lines = this.#linesIn(new Draft())
  }

  /** The path of the cluster key. */
  get keyFile(): string | undefined {
    const { value, source } = this.#views.find(({ name }) => name === 'key_file')!
    return value === 'none' ? undefined : path(value, dirname(source))
  }

  /** Whether the setup has run on this server. */
  get isSetUp(): boolean {
    return this.#lines.some(isMarked)
  }

  /** Whether the setup has written this setting of [asterisk]. */
  isWritten(key: string): boolean {
    return this.#lines.some((line) => line.startsWith(`${key} = `) && isMarked(line))
  }

  /** Where the administrator has set a setting of [asterisk]: `FILE:LINE`, or a variable. */
  chosenAt(key: string): string | undefined {
    const { source } = this.#views.find(({ name }) => name === `asterisk.${key}`)!
    return source === 'default' || (source.startsWith(this.file) && this.isWritten(key))
      ? undefined
      : source
  }

  /**
   * Plans these settings of [asterisk] in place of the earlier ones of the setup. The file is in
   * UTF-8 afterwards.
   */
  write(draft: Draft, settings: readonly (readonly [key: string, value: string])[]): void {
    const isOwn = (line: string): boolean => isMarked(line) && !header.test(line)
    const present = this.#linesIn(draft)
    const others = present.filter((line) => !isOwn(line))
    const chosen = readConf(this.file, others.join('\n'), []).filter(
      ({ section }) => section === 'asterisk',
    )
    const wanted = settings.filter(([key]) => !chosen.some((entry) => entry.key === key))
    const own = wanted.map(([key, value]) => marked(`${key} = ${value}`))
    if (own.toSorted().join('\n') === present.filter(isOwn).sort().join('\n')) return
    const lines = others.some((line) => header.test(line))
      ? others
      : appended(others, marked('[asterisk]'))
    const text = lines
      .toSpliced(lines.findIndex((line) => header.test(line)) + 1, 0, ...own)
      .join('\n')
    const added = wanted
      .filter((_, index) => !present.includes(own[index]!))
      .map(([key, value]) => `"${key} = ${value}"`)
    draft.write(
      this.file,
      inUtf8(text),
      added.length > 0 ? `set ${added.join(', ')} in [asterisk]` : 'remove lines from [asterisk]',
    )
  }

  /** Plans that all lines of the setup are gone. */
  remove(draft: Draft): void {
    if (!this.isSetUp) return
    const present = this.#linesIn(draft)
    const entries = readConf(
      this.file,
      present.filter((line) => header.test(line) || !isMarked(line)).join('\n'),
      [],
    )
    // Settings of the administrator still need the name of their section.
    const needsHeader = entries.some(({ section }) => section === 'asterisk')
    const lines = unmarked(
      present.map((line) => (needsHeader && line === marked('[asterisk]') ? '[asterisk]' : line)),
    )
    draft.write(this.file, lines && inUtf8(lines.join('\n')), 'take back the lines of the setup')
  }

  /** Only the Debian package brings the file. */
  #linesIn(draft: Draft): string[] {
    return draft.readText(this.file)?.split('\n') ?? [madeLine, '']
  }
}
