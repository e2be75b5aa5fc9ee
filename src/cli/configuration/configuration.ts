/** Combines flags, environment variables and the file into the settings of the program. */
import { existsSync } from 'node:fs'
import { isIP, isIPv6 } from 'node:net'
import { isDeepStrictEqual } from 'node:util'
import { readTextFile, unquoted, type TextFile } from '../../control/text-file.ts'
import { LampfieldError } from '../../model/error.ts'
import { readConf, type ConfEntry, type Finding } from './conf-file.ts'
import { reloadable, removed, table, type Given, type Setting, type Settings } from './settings.ts'

/** Read when it exists and no other file is named. */
export const systemConfFile = '/etc/lampfield/lampfield.conf'

/** A setting as listings show it. */
export interface SettingView {
  /** `cluster`, or `asterisk.mode` for other sections than `[general]`. */
  readonly name: string
  readonly value: string
  /** A flag, an environment variable, `FILE:LINE` or `default`. */
  readonly source: string
}

export interface Configuration {
  /** Incomplete when there are faults. */
  readonly settings: Settings
  readonly views: readonly SettingView[]
  readonly faults: readonly Finding[]
  readonly warnings: readonly Finding[]
}

/** What was typed on the command line: settings of `[general]`, and `config`, the file. */
export type Flags = Readonly<Record<string, string | boolean | readonly string[] | undefined>>

/**
 * A setting with its names: `keyFile` is `key_file` in the file, `--key-file` and
 * `LAMPFIELD_KEY_FILE`.
 */
interface Row extends Setting<unknown> {
  readonly section: string
  readonly name: string
  readonly key: string
  readonly id: string
  readonly flag: string
  readonly variable: string
  readonly isReloadable: boolean
}

export const rows: readonly Row[] = Object.entries(table).flatMap(([section, settings]) =>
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
      isReloadable:
        (reloadable as Record<string, readonly string[]>)[section]?.includes(name) ?? false,
      variable: `LAMPFIELD_${id.replace('.', '_').toUpperCase()}`,
    }
  }),
)

/**
 * Takes each setting from its flag, else from its environment variable, else from the file, else
 * its default.
 */
export function readConfiguration(flags: Flags, env: NodeJS.ProcessEnv): Configuration {
  const faults: Finding[] = []
  const warnings: Finding[] = []
  const entries = readEntries(configurationFile(flags, env), faults, warnings)
  const values: Record<string, Record<string, unknown>> = {}
  const views = rows.map((row): SettingView => {
    const { section, name, id } = row
    const given = givenFor(row, flags, env, entries)
    const value = row.read(given, faults)
    values[section] = { ...values[section], [name]: value }
    const text = typeof value === 'string' ? value : given.map((item) => item.text).join(', ')
    return {
      name: id,
      value: name === 'password' && value !== undefined ? 'hidden' : text,
      source: given[0]?.source ?? '',
    }
  })
  // Each row reads a value of the right type.
  const settings = values as unknown as Settings
  if (faults.length === 0) checkTogether(settings, views, faults)
  const unknown = Object.keys(env).filter(
    (name) =>
      name.startsWith('LAMPFIELD_') &&
      name !== 'LAMPFIELD_CONFIG' &&
      !rows.some(({ variable }) => variable === name),
  )
  warnings.push(
    ...unknown.map((source) => ({ source, sentence: 'this is not a setting, and has no effect' })),
  )
  return { settings, views, faults, warnings }
}

/**
 * Returns the settings that are in effect after a reload: the new values of the reloadable
 * settings, and the current values of all others.
 */
export function settingsAfterReload(current: Settings, next: Settings): Settings {
  const values: Record<string, Record<string, unknown>> = {}
  for (const row of rows) {
    const value = valueOf(row.isReloadable ? next : current, row)
    values[row.section] = { ...values[row.section], [row.name]: value }
  }
  return values as unknown as Settings
}

/**
 * Returns the settings that differ. It compares parsed values, because the text of a setting does
 * not show a new password or the new content of a key file.
 */
export function changedRows(before: Settings, after: Settings): Row[] {
  return rows.filter((row) => !isDeepStrictEqual(valueOf(before, row), valueOf(after, row)))
}

function valueOf(settings: Settings, { section, name }: Row): unknown {
  return (settings as Record<string, Record<string, unknown>>)[section]?.[name]
}

/**
 * The data directory, which is the only setting that a client of the node needs. Throws all errors
 * of the configuration if this setting is invalid.
 */
export function readDataDirectory(flags: Flags, env: NodeJS.ProcessEnv): string {
  const entries = readEntries(configurationFile(flags, env), [], [])
  const row = rows.find(({ id }) => id === 'data_dir')!
  const directory = table.general.dataDir.read(givenFor(row, flags, env, entries), [])
  if (directory) return directory

  throw faultsError(readConfiguration(flags, env))
}

/** This many findings fit on a terminal. */
const findingsMax = 20

/** A line for each of the first findings, and one that counts the others. */
export function findingLines(
  findings: readonly Finding[],
  noun: 'error' | 'warning',
  paint = (text: string): string => text,
): string[] {
  const lines = findings
    .slice(0, findingsMax)
    .map(({ source, sentence }) => `${source}: ${paint(sentence)}`)
  const more = findings.length - lines.length
  return more === 0 ? lines : [...lines, `and ${more} more ${noun}${more === 1 ? '' : 's'}`]
}

/** An error that lists the faults. */
export const faultsError = ({ faults }: Pick<Configuration, 'faults'>): LampfieldError =>
  new LampfieldError('file-invalid', findingLines(faults, 'error').join('\n'))

function givenFor(
  { section, name, key, flag, variable, usual }: Row,
  flags: Flags,
  env: NodeJS.ProcessEnv,
  entries: readonly ConfEntry[],
): readonly Given[] {
  if (section === 'general' && flags[name] !== undefined) {
    return [flags[name]].flat().map((value) => ({ text: String(value), source: flag }))
  }
  // Files with variables, as containers read them, keep quotation marks.
  if (env[variable]) return [{ text: unquoted(env[variable]), source: variable }]
  const written = entries.filter((entry) => entry.section === section && entry.key === key)
  return written.length > 0
    ? written.map(({ value, source }) => ({ text: value, source }))
    : [{ text: usual, source: 'default' }]
}

/** The configuration file that these flags and this environment choose. */
export const configurationFile = ({ config }: Flags, env: NodeJS.ProcessEnv): string =>
  typeof config === 'string' ? config : env['LAMPFIELD_CONFIG'] || systemConfFile

/**
 * The lines of the configuration file. Lines of an old `ais.conf` or `res_corosync.conf` become
 * settings of `[general]`.
 */
function readEntries(file: string, faults: Finding[], warnings: Finding[]): ConfEntry[] {
  if (file === systemConfFile && !existsSync(file)) return []
  const { text, legacyLines } = readFile(file, faults)
  const entries: ConfEntry[] = []
  for (const entry of readConf(file, text, faults)) {
    const { section, key, value, written, line, source } = entry
    if (legacyLines.has(line)) {
      warnings.push({
        source,
        sentence: `this line is not UTF-8. It was read as "${value}": save the file in UTF-8`,
      })
    }
    if (section === 'general' && key === 'cluster' && value !== written) {
      warnings.push({
        source,
        sentence: `the cluster is ${value}. Lampfield 0.2 took the whole text ${written} for the name: write only the name`,
      })
    }
    if (value === '' && written !== '') {
      warnings.push({ source, sentence: `${key} has no value here, so this line has no effect` })
      continue
    }
    const known = rows.filter((row) => row.section === section).map((row) => row.key)
    if (isEventKey(key)) {
      entries.push({ ...entry, section: 'general' })
    } else if (section === 'hints' && key === 'exten') readDialplan(entry, entries, faults)
    else if (known.includes(key)) entries.push(entry)
    else if (section === 'general' && key === 'peers' && !isListOfPeerIds(value)) {
      warnings.push({
        source,
        sentence: `peers is not a setting, so this line has no effect: write peer = ${value}`,
      })
    } else if (removed[`${section}.${key}`] !== undefined) {
      warnings.push({ source, sentence: removed[`${section}.${key}`]! })
    } else if (key !== 'type' || value.toLowerCase() !== 'event_channel') {
      const [wrong, right] =
        known.length > 0
          ? [key, known]
          : [`[${section}]`, Object.keys(table).map((name) => `[${name}]`)]
      faults.push({ source, sentence: `${wrong} is unknown: use one of ${right.join(', ')}` })
    }
  }
  // A file with only one of the two directions wants only this one.
  const [publish, subscribe] = ['publish_event', 'subscribe_event'].map((key) =>
    entries.find((entry) => entry.key === key),
  )
  if (publish !== undefined && subscribe === undefined) {
    entries.push({ ...publish, key: 'subscribe_event', value: 'none' })
  }
  if (subscribe !== undefined && publish === undefined) {
    entries.push({ ...subscribe, key: 'publish_event', value: 'none' })
  }
  // Asterisk's modules shared two more events, which nodes do not need.
  return entries.filter(
    ({ key, value }) => !(isEventKey(key) && /^(ping|cluster_discovery)$/i.test(value)),
  )
}

const isEventKey = (key: string): boolean => key === 'publish_event' || key === 'subscribe_event'

/** What `peers` took in version 0.1. */
const isListOfPeerIds = (value: string): boolean =>
  value.split(/[\s,]+/).every((word) => /^(none|\w{46,})?$/i.test(unquoted(word)))

/** A line that was copied from a dialplan, such as `exten => 1234,hint,PJSIP/alice`. */
function readDialplan(entry: ConfEntry, entries: ConfEntry[], faults: Finding[]): void {
  const [, extension = '', devices = ''] = /^([^,]+),\s*hint\s*,(.+)$/i.exec(entry.value) ?? []
  const isPlain = devices !== '' && !extension.startsWith('_') && !devices.includes('${')
  if (isPlain) entries.push({ ...entry, key: 'hint', value: `${extension},${devices}` })
  else {
    faults.push({
      source: entry.source,
      sentence:
        'only hints of single extensions are supported here, such as exten => 1234,hint,PJSIP/alice',
    })
  }
}

function readFile(file: string, faults: Finding[]): TextFile {
  try {
    return readTextFile(file, 'the configuration file')
  } catch (error) {
    faults.push({ source: file, sentence: (error as Error).message })
    return { text: '', legacyLines: new Set() }
  }
}

/** What a single value cannot show. */
function checkTogether(
  { general, hints, asterisk }: Settings,
  views: readonly SettingView[],
  faults: Finding[],
): void {
  const check = (isWrong: boolean, id: string, sentence: string): void => {
    if (isWrong) {
      faults.push({ source: views.find(({ name }) => name === id)?.source ?? '', sentence })
    }
  }
  const isPublic = general.http !== undefined && !/^(127\.|::1$)/.test(general.http.host)
  check(
    isPublic && (general.httpTokenFile ?? general.httpReadTokenFile) === undefined,
    'http',
    'other machines can reach this address: set http_token_file, or use 127.0.0.1',
  )
  const extensions = new Set<string>()
  for (const [extension] of hints.hint) {
    check(
      extensions.has(extension),
      'hints.hint',
      `${extension} has two hints: write all its devices into one`,
    )
    extensions.add(extension)
  }
  const { username, password, passwordFile, sipListen, asterisk: there } = asterisk
  check(
    passwordFile === undefined && (username === undefined) !== (password === undefined),
    'asterisk.username',
    'username and password belong together: set both or none',
  )
  check(
    /^(0\.0\.0\.0|::)$/.test(sipListen.host),
    'asterisk.sip_listen',
    'Asterisk must know one address of this node, such as 127.0.0.1',
  )
  check(
    isIPv6(sipListen.host) !== isIPv6(there.host),
    'asterisk.sip_listen',
    'sip_listen and asterisk must both be IPv4 or both be IPv6',
  )
  const isNamed = isIP(there.host) === 0 || isIP(sipListen.host) === 0
  check(
    isNamed && username === undefined && passwordFile === undefined,
    'asterisk.asterisk',
    'Asterisk is on another host, where others can reach it: set username and password',
  )
  check(
    isIP(there.host) === 0 && sipListen.host.startsWith('127.'),
    'asterisk.asterisk',
    'Asterisk is on another host, and cannot reach loopback: set sip_listen to the name of this one, such as lampfield:5070',
  )
  const isSame = sipListen.host === there.host && sipListen.port === there.port
  check(
    isSame,
    'asterisk.sip_listen',
    'sip_listen and asterisk must differ: the first one is this node, the second one is Asterisk',
  )
}

/** The commented sample of a configuration file. */
export function sampleConf(): string {
  const comment = (text: string): string => text.replaceAll(/(.{1,98})(?: |$)/g, '; $1\n')
  // New servers are closed. The default is that of configurations from before this setting.
  const lineOf = (key: string, usual: string): string =>
    key === 'admit' ? 'admit = known' : `;${key} = ${usual}`
  const head =
    `The configuration of a Lampfield node. It is read from ${systemConfFile}, or from the file that --config names. What is commented out ` +
    'is the default. A setting of [general] is also a flag and an environment variable: key_file, --key-file, LAMPFIELD_KEY_FILE.'
  const sections = Object.keys(table).map((section) => {
    const settings = rows.filter((row) => row.section === section)
    return `[${section}]\n${settings.map(({ key, help, usual }) => `\n${comment(help)}${lineOf(key, usual)}\n`).join('')}`
  })
  return `${comment(head)}\n${sections.join('\n')}`
}
