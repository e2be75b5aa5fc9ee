/** The settings of the node, and who has set each: the administrator or the setup. */
import { dirname } from 'node:path'
import type { AsteriskSettings } from '../../../asterisk/settings.ts'
import { matcher } from '../../../model/name.ts'
import { featuresNamed } from '../../../model/user-features.ts'
import {
  configurationFile,
  faultsError,
  readConfiguration,
  type Flags,
  type SettingView,
} from '../../configuration/configuration.ts'
import { bridgeSettings, path } from '../../configuration/settings.ts'
import { Draft } from '../../files/draft.ts'
import { createdLine, isMarked } from '../marks.ts'

export class NodeConf {
  readonly file: string
  /** As they are now. */
  readonly settings: AsteriskSettings
  readonly isOff: boolean
  /** Whether a device has the reducer `latest`. */
  readonly isSharedSwitch: (device: string) => boolean
  readonly #views: readonly SettingView[]
  readonly #lines: readonly string[]

  constructor(flags: Flags, env: NodeJS.ProcessEnv) {
    const configuration = readConfiguration(flags, env)
    if (configuration.faults.length > 0) throw faultsError(configuration)
    this.file = configurationFile(flags, env)
    this.settings = bridgeSettings(configuration.settings)
    this.isOff = configuration.settings.asterisk.mode === 'off'
    this.isSharedSwitch = matcher(...configuration.settings.reducers.latest)
    this.#views = configuration.views
    this.#lines = linesOf(new Draft(), this.file)
  }

  /** The path of the cluster key. */
  get keyFile(): string | undefined {
    const { value, source } = this.#views.find(({ name }) => name === 'key_file')!
    return value === 'none' ? undefined : path(value, dirname(source))
  }

  /** Whether `follow` has a feature that sends calls to a number. */
  get sharesCallTargets(): boolean {
    return featuresNamed(this.settings.follow).some(({ hasTarget }) => hasTarget)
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
  chosenAt(key: string): string | undefined {
    const { source } = this.#views.find(({ name }) => name === `asterisk.${key}`)!
    return source === 'default' || (source.startsWith(this.file) && this.isGenerated(key))
      ? undefined
      : source
  }
}

/** Only the Debian package brings the file, so the setup may have to create it. */
export const linesOf = (draft: Draft, file: string): string[] =>
  draft.readText(file)?.split('\n') ?? [createdLine, '']
