/**
 * Merges command-line flags, environment variables and the configuration file into the daemon's
 * settings, and collects any errors and warnings. Also generates the sample configuration file.
 */
import { existsSync } from 'node:fs'
import { isIP, isIPv6 } from 'node:net'
import { isDeepStrictEqual } from 'node:util'
import { readTextFile } from '../../user-io/text-file.ts'
import { hasInvalidByte, stripQuotes } from '../../../engine/model/text.ts'
import { LampfieldError } from '../../../engine/model/error.ts'
import { parseConf, type ConfEntry, type ConfigProblem } from './conf-file.ts'
import type { RawValue, Setting } from './setting-builders.ts'
import { settingDefinitions, type Settings } from './settings.ts'
import { isWindows } from '../../user-io/platform.ts'

/**
 * Path of the configuration file that is used unless the user names another one. This file does not
 * have to exist.
 */
export const systemConfFile = '/etc/lampfield/lampfield.conf'

/** A setting's value and origin, formatted for display. */
export interface SettingView {
  /** The setting's key, such as `cluster`. Outside `[general]` it has a prefix: `asterisk.mode`. */
  readonly name: string
  readonly value: string
  /** Where the value came from: a flag, an environment variable, `FILE:LINE` or `default`. */
  readonly source: string
}

export interface Configuration {
  /** The parsed settings. Some values may be missing if `errors` is not empty. */
  readonly settings: Settings
  readonly settingViews: readonly SettingView[]
  readonly errors: readonly ConfigProblem[]
  readonly warnings: readonly ConfigProblem[]
}

/** Parsed command-line flags: any `[general]` setting, plus `config` for the configuration file. */
export type Flags = Readonly<Record<string, string | boolean | readonly string[] | undefined>>

/**
 * A setting's definition together with all spellings of its name. For example, `keyFile` is
 * `key_file` in the file, `--key-file` as a flag and `LAMPFIELD_KEY_FILE` in the environment.
 */
interface NamedSetting extends Setting<unknown> {
  readonly section: string
  readonly name: string
  readonly key: string
  readonly id: string
  readonly flag: string
  readonly envVariable: string
}

export const allSettings: readonly NamedSetting[] = Object.entries(settingDefinitions).flatMap(
  ([section, settings]) =>
    Object.entries<Setting<unknown>>(settings).map(([name, setting]) => {
      const key = name.replaceAll(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`)
      const id = section === 'general' ? key : `${section}.${key}`
      const flag = `--${key.replaceAll('_', '-')}`
      return {
        ...setting,
        section,
        name,
        key,
        id,
        flag,
        envVariable: `LAMPFIELD_${id.replace('.', '_').toUpperCase()}`,
      }
    }),
)

/**
 * Reads and validates the configuration. In order of precedence, each setting comes from its flag,
 * its environment variable, the configuration file or its default. `autoDataDirectory` replaces the
 * directory that `data_dir = auto` would select.
 */
export function readConfiguration(
  flags: Flags,
  env: NodeJS.ProcessEnv,
  autoDataDirectory?: string,
): Configuration {
  const errors: ConfigProblem[] = []
  const warnings: ConfigProblem[] = []
  const entries = readEntries(findConfigFile(flags, env), errors, warnings)
  const values: Record<string, Record<string, unknown>> = {}
  const settingViews = allSettings.map((definition): SettingView => {
    const { section, name, id } = definition
    const rawValues = findRawValues(definition, flags, env, entries)
    const isAutoDataDirectory = id === 'data_dir' && rawValues[0]?.text === 'auto'
    const parsedValue = definition.read(rawValues, errors)
    const value = isAutoDataDirectory ? (autoDataDirectory ?? parsedValue) : parsedValue
    if (id === 'hints.hint') warnings.push(...rawValues.flatMap(findDialplanSyntax))
    values[section] = { ...values[section], [name]: value }
    const text = typeof value === 'string' ? value : rawValues.map((item) => item.text).join(', ')
    return {
      name: id,
      value: name === 'password' && value !== undefined ? 'hidden' : text,
      source: rawValues[0]?.source ?? '',
    }
  })
  // The cast is safe because `Settings` is derived from the definitions that parsed these values.
  const settings = values as unknown as Settings
  if (errors.length === 0) validateCombinations(settings, settingViews, errors)
  const unknownVariables = Object.keys(env).filter(
    (name) =>
      name.startsWith('LAMPFIELD_') &&
      name !== 'LAMPFIELD_CONFIG' &&
      !allSettings.some(({ envVariable }) => envVariable === name),
  )
  warnings.push(
    ...unknownVariables.map((source) => ({
      source,
      sentence: 'this is not a setting, and has no effect',
    })),
  )
  return { settings, settingViews, errors, warnings }
}

/**
 * Returns the settings that are in effect after the running daemon reloads its configuration: the
 * new values of the reloadable settings, and the current values of all others.
 */
export function settingsAfterReload(current: Settings, next: Settings): Settings {
  const values: Record<string, Record<string, unknown>> = {}
  for (const definition of allSettings) {
    const value = settingValueOf(definition.isReloadable ? next : current, definition)
    values[definition.section] = { ...values[definition.section], [definition.name]: value }
  }
  return values as unknown as Settings
}

/**
 * Returns the settings that differ between two configurations. This compares the parsed values
 * rather than their displayed text, which would not reveal a changed password or a key file with
 * new contents.
 */
export function findChangedSettings(before: Settings, after: Settings): NamedSetting[] {
  return allSettings.filter(
    (definition) =>
      !isDeepStrictEqual(settingValueOf(before, definition), settingValueOf(after, definition)),
  )
}

function settingValueOf(settings: Settings, { section, name }: NamedSetting): unknown {
  return (settings as Record<string, Record<string, unknown>>)[section]?.[name]
}

/**
 * Returns the data directory, which is the only setting that a client of the daemon needs. If that
 * setting is invalid, throws an error that lists the errors of the whole configuration.
 */
export function readDataDirectory(flags: Flags, env: NodeJS.ProcessEnv): string {
  const entries = readEntries(findConfigFile(flags, env), [], [])
  const definition = allSettings.find(({ id }) => id === 'data_dir')!
  const directory = settingDefinitions.general.dataDir.read(
    findRawValues(definition, flags, env, entries),
    [],
  )
  if (directory) return directory

  throw configurationError(readConfiguration(flags, env))
}

/** Maximum number of errors or warnings to print, so that the list fits on one screen. */
const maxProblemsShown = 20

/** Formats one line per problem, up to `maxProblemsShown`, plus a line with the number omitted. */
export function formatProblemLines(
  problems: readonly ConfigProblem[],
  noun: 'error' | 'warning',
  colourizeMessage = (text: string): string => text,
): string[] {
  const lines = problems
    .slice(0, maxProblemsShown)
    .map(({ source, sentence }) => `${source}: ${colourizeMessage(sentence)}`)
  const hiddenCount = problems.length - lines.length
  return hiddenCount === 0
    ? lines
    : [...lines, `and ${hiddenCount} more ${noun}${hiddenCount === 1 ? '' : 's'}`]
}

export const configurationError = ({ errors }: Pick<Configuration, 'errors'>): LampfieldError =>
  new LampfieldError('file-invalid', formatProblemLines(errors, 'error').join('\n'))

function findRawValues(
  { section, name, key, flag, envVariable, defaultText, isList }: NamedSetting,
  flags: Flags,
  env: NodeJS.ProcessEnv,
  entries: readonly ConfEntry[],
): readonly RawValue[] {
  // An empty list from a script, as in `--peer "$EXTRA"`, must not hide the items in the file.
  const isEmptyList = (text: string): boolean =>
    isList && defaultText === 'none' && /^[\s,"']*$/.test(text)

  if (section === 'general' && flags[name] !== undefined) {
    const texts = [flags[name]].flat().map(String)
    if (!texts.every(isEmptyList)) return texts.map((text) => ({ text, source: flag }))
  }
  // Strip quotation marks, because container runtimes leave them in values read from env files.
  const envText = env[envVariable]
  if (envText && !isEmptyList(envText)) return [{ text: stripQuotes(envText), source: envVariable }]
  const matchingEntries = entries.filter((entry) => entry.section === section && entry.key === key)
  if (matchingEntries.length > 0) {
    return matchingEntries.map(({ value, source }) => ({ text: value, source }))
  }

  // An empty variable counts as unset, unless the default would allow more than its author wanted.
  if (envText === '' && isRestriction(section, key)) return [{ text: '', source: envVariable }]
  return [{ text: defaultText, source: 'default' }]
}

/** Returns the configuration file's path: `--config`, else `LAMPFIELD_CONFIG`, else the default. */
export const resolveConfigFile = ({ config }: Flags, env: NodeJS.ProcessEnv): string =>
  typeof config === 'string' ? config : env['LAMPFIELD_CONFIG'] || systemConfFile

/** Returns the configuration file to read, or undefined if the node runs without one. */
export function findConfigFile(flags: Flags, env: NodeJS.ProcessEnv): string | undefined {
  // Windows has no default file, because any user could create it, and name a hook in it.
  if (isWindows() && flags['config'] === undefined && !env['LAMPFIELD_CONFIG']) return undefined

  const file = resolveConfigFile(flags, env)
  return file === systemConfFile && !existsSync(file) ? undefined : file
}

/**
 * Reads the entries of the configuration file, and reports unknown or obsolete settings.
 * `publish_event` and `subscribe_event` are accepted in any section, so that lines from Asterisk's
 * `ais.conf` or `res_corosync.conf` work unchanged.
 */
function readEntries(
  file: string | undefined,
  errors: ConfigProblem[],
  warnings: ConfigProblem[],
): ConfEntry[] {
  if (file === undefined) return []
  const text = readConfText(file, errors)
  const entries: ConfEntry[] = []
  for (const entry of parseConf(file, text, errors)) {
    const { section, key, value, rawValue, source } = entry
    if (hasInvalidByte(value)) {
      errors.push({ source, sentence: `the value of ${key} is not UTF-8: save the file as UTF-8` })
      continue
    }
    if (value === '' && rawValue !== '' && !isRestriction(section, key)) {
      warnings.push({ source, sentence: `${key} has no value here, so this line has no effect` })
      continue
    }
    const knownKeys = allSettings
      .filter((definition) => definition.section === section)
      .map((definition) => definition.key)
    if (isPublishOrSubscribeKey(key)) {
      entries.push({ ...entry, section: 'general' })
    } else if (section === 'hints' && key === 'exten') addDialplanHint(entry, entries, errors)
    else if (knownKeys.includes(key)) entries.push(entry)
    else if (section === 'general' && key === 'peers') {
      warnings.push({
        source,
        sentence: `peers is not a setting, so this line has no effect: write peer = ${value}`,
      })
    } else if (key !== 'type' || value.toLowerCase() !== 'event_channel') {
      const [unknownName, validNames] =
        knownKeys.length > 0
          ? [key, knownKeys]
          : [`[${section}]`, Object.keys(settingDefinitions).map((name) => `[${name}]`)]
      errors.push({
        source,
        sentence: `${unknownName} is unknown: use one of ${validNames.join(', ')}`,
      })
    }
  }
  // If the file sets only one of `publish_event` and `subscribe_event`, turn the other one off.
  const [publish, subscribe] = ['publish_event', 'subscribe_event'].map((key) =>
    entries.find((entry) => entry.key === key),
  )
  if (publish !== undefined && subscribe === undefined) {
    entries.push({ ...publish, key: 'subscribe_event', value: 'none' })
  }
  if (subscribe !== undefined && publish === undefined) {
    entries.push({ ...subscribe, key: 'publish_event', value: 'none' })
  }
  // A file copied from Asterisk's `res_corosync.conf` may list the `ping` and `cluster_discovery`
  // events. Lampfield has no use for these events, so drop their lines.
  return entries.filter(
    ({ key, value }) =>
      !(isPublishOrSubscribeKey(key) && /^(ping|cluster_discovery)$/i.test(value)),
  )
}

/**
 * Whether a setting narrows down a default that means "all", such as all interfaces or all devices.
 * Its empty value is an error, because ignoring the line would allow more than its author wanted.
 */
function isRestriction(section: string, key: string): boolean {
  if (isPublishOrSubscribeKey(key)) return true

  const setting = allSettings.find((each) => each.section === section && each.key === key)
  if (setting === undefined) return false
  return setting.isList ? setting.defaultText !== 'none' : setting.defaultText === '.*'
}

const isPublishOrSubscribeKey = (key: string): boolean =>
  key === 'publish_event' || key === 'subscribe_event'

/**
 * Converts a hint line copied from an Asterisk dialplan, such as `exten => 1234,hint,PJSIP/alice`,
 * into Lampfield's `hint` setting. Adds an error instead if the line is not a hint, or uses an
 * extension pattern or a variable.
 */
function addDialplanHint(entry: ConfEntry, entries: ConfEntry[], errors: ConfigProblem[]): void {
  const [, extension = '', devices = ''] = /^([^,]+),\s*hint\s*,(.+)$/i.exec(entry.value) ?? []
  const isSingleExtensionHint =
    devices !== '' && !extension.startsWith('_') && !devices.includes('${')
  if (isSingleExtensionHint) {
    entries.push({ ...entry, key: 'hint', value: `${extension},${devices}` })
  } else {
    errors.push({
      source: entry.source,
      sentence:
        'only hints of single extensions are supported here, such as exten => 1234,hint,PJSIP/alice',
    })
  }
}

/**
 * Warns of a `hint` value with syntax that only Asterisk's dialplan understands. The node takes the
 * value literally, so the hint stays Unavailable.
 */
function findDialplanSyntax({ text, source }: RawValue): ConfigProblem[] {
  const [extension = '', devices = ''] = text.replaceAll(/["“”]/g, '').split(',')
  if (extension.startsWith('_') || /\$[{[]/.test(text)) {
    const sentence =
      'patterns and variables do not work in a hint: write one line for each extension, such as hint = 1234, PJSIP/alice'
    return [{ source, sentence }]
  }
  if (devices.trim().toLowerCase() === 'hint') {
    const sentence =
      'the word "hint" is taken for a device here: leave it out, as in hint = 1234, PJSIP/alice'
    return [{ source, sentence }]
  }
  return []
}

function readConfText(file: string, errors: ConfigProblem[]): string {
  try {
    return readTextFile(file, 'the configuration file')
  } catch (error) {
    errors.push({ source: file, sentence: (error as Error).message })
    return ''
  }
}

/** Adds errors for settings that are well-formed individually but invalid in combination. */
function validateCombinations(
  { hints, asterisk }: Settings,
  settingViews: readonly SettingView[],
  errors: ConfigProblem[],
): void {
  const addErrorIf = (isInvalid: boolean, id: string, sentence: string): void => {
    if (isInvalid) {
      errors.push({ source: settingViews.find(({ name }) => name === id)?.source ?? '', sentence })
    }
  }
  const extensions = new Set<string>()
  for (const [extension] of hints.hint) {
    addErrorIf(
      extensions.has(extension),
      'hints.hint',
      `${extension} has two hints: write all its devices into one`,
    )
    extensions.add(extension)
  }
  const { username, password, passwordFile, sipListen, asterisk: asteriskAddress } = asterisk
  addErrorIf(
    passwordFile === undefined && (username === undefined) !== (password === undefined),
    'asterisk.username',
    'username and password belong together: set both or neither',
  )
  addErrorIf(
    /^(0\.0\.0\.0|::)$/.test(sipListen.host),
    'asterisk.sip_listen',
    'Asterisk needs one specific address for this node, such as 127.0.0.1',
  )
  addErrorIf(
    isIPv6(sipListen.host) !== isIPv6(asteriskAddress.host),
    'asterisk.sip_listen',
    'sip_listen and asterisk must both be IPv4 or both be IPv6',
  )
  const usesHostName = isIP(asteriskAddress.host) === 0 || isIP(sipListen.host) === 0
  addErrorIf(
    usesHostName && username === undefined && passwordFile === undefined,
    'asterisk.asterisk',
    'Asterisk is on another host, where others can reach it: set username and password',
  )
  addErrorIf(
    isIP(asteriskAddress.host) === 0 && sipListen.host.startsWith('127.'),
    'asterisk.asterisk',
    'Asterisk is on another host, and cannot reach loopback: set sip_listen to the name of this host, such as lampfield:5070',
  )
  const isSameAddress =
    sipListen.host === asteriskAddress.host && sipListen.port === asteriskAddress.port
  addErrorIf(
    isSameAddress,
    'asterisk.sip_listen',
    'sip_listen and asterisk must differ: the first one is this node, the second one is Asterisk',
  )
}

/** Returns a sample configuration file, with a comment that explains each setting. */
export function formatSampleConf(): string {
  const wrapAsComment = (text: string): string => text.replaceAll(/(.{1,98})(?: |$)/g, '; $1\n')
  const header =
    `The configuration of a Lampfield node. It is read from ${systemConfFile}, or from the file that --config names. Commented-out lines ` +
    'show the defaults. Each setting in [general] is also a flag and an environment variable: key_file, --key-file, LAMPFIELD_KEY_FILE.'
  const sections = Object.keys(settingDefinitions).map((section) => {
    const settings = allSettings.filter((definition) => definition.section === section)
    return `[${section}]\n${settings.map(({ key, help, defaultText }) => `\n${wrapAsComment(help)};${key} = ${defaultText}\n`).join('')}`
  })
  return `${wrapAsComment(header)}\n${sections.join('\n')}`
}
