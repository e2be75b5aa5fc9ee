/** The settings of the node, and who has set each: the administrator or the setup. */
import { dirname } from 'node:path'
import type { AsteriskSettings } from '../../../asterisk/settings.ts'
import { createGlobMatcher } from '../../../model/name.ts'
import { findFeaturesByName } from '../../../model/user-features.ts'
import {
  resolveConfigFile,
  configurationError,
  readConfiguration,
  type Flags,
  type SettingView,
} from '../../../daemon/configuration/configuration.ts'
import { bridgeSettingsOf, resolvePath } from '../../../daemon/configuration/settings.ts'
import { Draft } from '../../files/draft.ts'
import { createdFileMarker, isMarked } from '../marks.ts'

export class NodeConf {
  readonly file: string
  /** As they are now. */
  readonly settings: AsteriskSettings
  readonly isOff: boolean
  /** Whether a device has the reducer `latest`. */
  readonly isSharedSwitch: (device: string) => boolean
  readonly #settingViews: readonly SettingView[]
  readonly #lines: readonly string[]

  constructor(flags: Flags, env: NodeJS.ProcessEnv) {
    const configuration = readConfiguration(flags, env)
    if (configuration.errors.length > 0) throw configurationError(configuration)
    this.file = resolveConfigFile(flags, env)
    this.settings = bridgeSettingsOf(configuration.settings)
    this.isOff = configuration.settings.asterisk.mode === 'off'
    this.isSharedSwitch = createGlobMatcher(...configuration.settings.reducers.latest)
    this.#settingViews = configuration.settingViews
    this.#lines = readConfLines(new Draft(), this.file)
  }

  /** The path of the cluster key. */
  get keyFile(): string | undefined {
    const { value, source } = this.#settingViews.find(({ name }) => name === 'key_file')!
    return value === 'none' ? undefined : resolvePath(value, dirname(source))
  }

  /** Whether `follow` has a feature that sends calls to a number. */
  get sharesCallTargets(): boolean {
    return findFeaturesByName(this.settings.follow).some(({ hasCallTarget }) => hasCallTarget)
  }

  /** Whether the setup has run on this server. */
  get isSetUp(): boolean {
    return this.#lines.some(isMarked)
  }

  /** Whether the setup has written this setting of [asterisk]. */
  isGenerated(key: string): boolean {
    return this.#lines.some((line) => line.startsWith(`${key} = `) && isMarked(line))
  }

  /** Where the administrator has set a setting of [asterisk]: `FILE:LINE`, or a variable. */
  manualSourceOf(key: string): string | undefined {
    const { source } = this.#settingViews.find(({ name }) => name === `asterisk.${key}`)!
    return source === 'default' || (source.startsWith(this.file) && this.isGenerated(key))
      ? undefined
      : source
  }
}

/** Only the Debian package brings the file, so the setup may have to create it. */
export const readConfLines = (draft: Draft, file: string): string[] =>
  draft.readText(file)?.split('\n') ?? [createdFileMarker, '']
