/** Defines every setting of the daemon, and the parsers for their values. */
import { accessSync, constants, existsSync } from 'node:fs'
import { homedir, hostname } from 'node:os'
import { dirname, join, resolve } from 'node:path'
import type { Address, AsteriskSettings } from '../../asterisk/settings.ts'
import {
  parseAddress,
  parseListenAddress,
  parsePeerAddress,
} from '../../cluster/network/address.ts'
import { logLevels } from '../../cluster/environment.ts'
import { parseDurationMs } from '../../user-io/duration.ts'
import { readSecretFile, stripQuotes } from '../../user-io/text-file.ts'
import type { HttpOptions } from '../../api/token.ts'
import { eventChannelNames } from '../../model/built-in-channels.ts'
import { normalizeDeviceName } from '../../model/device-name.ts'
import { parseEntityId } from '../../model/entity-id.ts'
import { invalidArgument, LampfieldError } from '../../model/error.ts'
import { parseHint, type Hint } from '../../model/hint.ts'
import { nameErrorMessage } from '../../model/name.ts'
import { userFeatures } from '../../model/user-features.ts'
import { readClusterKeys } from './cluster-key.ts'
import type { ConfigProblem } from './conf-file.ts'

/** The definition of one setting: its documentation, its default and its parser. */
export interface Setting<Value> {
  /** The name shown in place of the value in help texts, such as `HOST:PORT`. */
  readonly placeholder: string
  /** The default value, as it would be written in the configuration file. */
  readonly defaultText: string
  /** The description of the setting. Its first sentence is also the help text of the flag. */
  readonly help: string
  readonly isList: boolean
  /** Whether a running daemon can apply the setting in a reload. The others need a restart. */
  readonly isReloadable: boolean
  readonly read: (rawValues: readonly RawValue[], errors: ConfigProblem[]) => Value
}

/**
 * An unparsed setting value and its source: `FILE:LINE`, a flag, an environment variable or
 * `default`.
 */
export interface RawValue {
  readonly text: string
  readonly source: string
}

/**
 * Parses one setting value, or throws a `LampfieldError`. Relative paths are resolved against
 * `directory`.
 */
type ValueParser<Value> = (text: string, directory: string) => Value

/**
 * The single source of truth for all settings. The flags, environment variables, file keys, sample
 * file, reference page and `lampfield settings` output are all derived from this table.
 */
export const settingDefinitions = {
  general: {
    cluster: singleSetting(
      'NAME',
      'lampfield',
      parseShortName,
      'Nodes with the same cluster name and cluster key share their states.',
    ),
    entityId: singleSetting(
      'ID',
      'auto',
      undefinedIf('auto', parseEntityId),
      'The entity ID of this server, such as 01:23:45:67:89:ab. auto uses the MAC address of the first network interface, as Asterisk does. With a custom data_dir it generates one and stores it there.',
    ),
    name: singleSetting(
      'NAME',
      'auto',
      (text) => (text === 'auto' ? hostname() : parseShortName(text)),
      'The name of this server in listings. auto uses the host name.',
    ),
    dataDir: singleSetting(
      'DIRECTORY',
      'auto',
      (text, directory) =>
        text === 'auto' ? defaultDataDirectory() : resolvePath(text, directory),
      'Where the node saves its entity ID and persistent states. Each node needs its own. auto is /var/lib/lampfield for root and where it exists, else ~/.local/state/lampfield.',
    ),
    listen: listSetting(
      'HOST:PORT',
      'auto',
      parseListenAddress,
      'Where to listen for other nodes. auto uses port 4001 on every network interface, or a free port if 4001 is in use. If you give the address of one interface, discovery uses only that interface.',
    ),
    peer: listSetting(
      'HOST:PORT',
      'none',
      parsePeerAddress,
      'Addresses of other nodes. They are needed only where multicast does not reach. The default port is 4001.',
      { isReloadable: true },
    ),
    mdns: singleSetting(
      'yes|no',
      'yes',
      parseBoolean,
      'Whether to find other nodes by multicast DNS.',
    ),
    keyFile: singleSetting(
      'FILE',
      'none',
      undefinedIf('none', (text, directory) => readClusterKeys(resolvePath(text, directory))),
      'The file with the cluster key, which "lampfield invite" and "lampfield join" write. Without a key, every host that the admit setting allows can join and write. To rotate the key, see security.md in the manual.',
    ),
    admit: singleSetting(
      'everyone|known',
      'everyone',
      oneOf('everyone', 'known'),
      'Which hosts can connect while there is no cluster key. known allows loopback, private addresses, servers that mDNS discovers on the local link, servers listed in peer, and the addresses of members. New installations are set to known.',
    ),
    http: singleSetting(
      'HOST:PORT',
      'none',
      undefinedIf('none', parseIpAddress),
      'Where to serve the web UI, the HTTP API and metrics, such as 127.0.0.1:8090. Any address but loopback needs http_token_file.',
      { isReloadable: true },
    ),
    httpTokenFile: singleSetting(
      'FILE',
      'none',
      undefinedIf('none', resolvePath),
      'A file with the token that HTTP clients must send. Browsers ask for it as a password. Only its owner and its group may have access to the file.',
      { isReloadable: true },
    ),
    httpReadTokenFile: singleSetting(
      'FILE',
      'none',
      undefinedIf('none', resolvePath),
      'A file with a second token that can only read, for Prometheus or a wall display. Without http_token_file, HTTP is read-only.',
      { isReloadable: true },
    ),
    pageUrl: singleSetting(
      'URL',
      'none',
      undefinedIf('none', parseHttpUrl),
      'The public URL of the web UI, if a proxy serves it: https://pbx1.example.com/lamps/. The web UIs of the other servers link to it.',
      { isReloadable: true },
    ),
    publishEvent: listSetting(
      'EVENT',
      eventChannelNames.join(', '),
      oneOf(...eventChannelNames),
      'The event types that this node publishes. The lines of an old ais.conf or res_corosync.conf work as they are.',
    ),
    subscribeEvent: listSetting(
      'EVENT',
      eventChannelNames.join(', '),
      oneOf(...eventChannelNames),
      'The event types that this node subscribes to. If the file sets only one of publish_event and subscribe_event, the other is empty.',
    ),
    heartbeatMs: singleSetting(
      'MS',
      '1000',
      (text) => parseWholeNumber(text, 100, 60_000),
      'Milliseconds between two heartbeats. The states of a server that is silent for three intervals are dropped.',
    ),
    entriesMax: singleSetting(
      'NUMBER',
      '250000',
      (text) => parseWholeNumber(text, 1, 10_000_000),
      'The maximum number of entries in the cluster, which guards against running out of memory. Above 90 % of this limit, servers over their share cannot add keys, and an alarm is raised.',
    ),
    forgetAfter: singleSetting(
      'DURATION',
      'never',
      parseForgetAfterMs,
      'How long a dead server stays in the member list and raises an alarm, such as 10m. No value is deleted, and a server that returns joins as usual. A server that is itself cut off may then show no alarm, but "check --others" detects it.',
    ),
    logLevel: singleSetting(logLevels.join('|'), 'info', oneOf(...logLevels), 'The log level.', {
      isReloadable: true,
    }),
    logFormat: singleSetting(
      'auto|pretty|json',
      'auto',
      oneOf('auto', 'pretty', 'json'),
      'The log format. auto is json in the systemd journal, and pretty elsewhere.',
    ),
  },
  hints: {
    hint: repeatedSetting(
      'EXTENSION, DEVICES',
      'none',
      parseHintSetting,
      'An extension and the devices whose state it shows, as in the dialplan. Example: hint = 1234@default, PJSIP/alice&Custom:door',
      { isReloadable: true },
    ),
  },
  reducers: {
    latest: listSetting(
      'PATTERN',
      'none',
      (text) => normalizeDeviceName(parsePattern(text)),
      'Devices for which the last write wins, whichever server made it. It is meant for switches that are set on one server and cleared on another. All servers need the same lines. Example: latest = Custom:night*',
    ),
  },
  hooks: {
    onChange: singleSetting(
      'PROGRAM',
      'none',
      undefinedIf('none', parseProgramPath),
      'A program to run when the cluster state of a device changes. Its arguments are the channel, the device, the state before and the state after. No shell is involved.',
      { isReloadable: true },
    ),
    onAlarm: singleSetting(
      'PROGRAM',
      'none',
      undefinedIf('none', parseProgramPath),
      'A program to run when a server dies or returns, and when an alarm begins or ends. Its arguments are the kind of alarm, "begun" or "over", the server name, and a message.',
      { isReloadable: true },
    ),
    channel: listSetting(
      'EVENT',
      'device_state',
      oneOf(...eventChannelNames),
      'The events that run on_change: device_state, mwi or both.',
      { isReloadable: true },
    ),
    pattern: listSetting(
      'PATTERN',
      '*',
      parsePattern,
      'The devices that run on_change. Example: pattern = Custom:night*, PJSIP/*',
      { isReloadable: true },
    ),
    concurrency: singleSetting(
      'NUMBER',
      '4',
      (text) => parseWholeNumber(text, 1, 64),
      'How many on_change processes can run at the same time.',
      { isReloadable: true },
    ),
    timeLimitS: singleSetting(
      'S',
      '10',
      (text) => parseWholeNumber(text, 1, 3600),
      'Seconds after which a hook process is killed, with its process group.',
      { isReloadable: true },
    ),
  },
  asterisk: {
    mode: singleSetting(
      'off|bridge|observe',
      'off',
      oneOf('off', 'bridge', 'observe'),
      'bridge exchanges states with the Asterisk on this machine. observe only receives its states. "lampfield asterisk setup" sets it.',
    ),
    sipListen: singleSetting(
      'HOST:PORT',
      '127.0.0.1:5070',
      parseSipAddress,
      'Where this node listens for Asterisk, by UDP. If Asterisk runs in another container, use the name of the container that runs this node.',
    ),
    asterisk: singleSetting(
      'HOST:PORT',
      '127.0.0.1:5060',
      parseSipAddress,
      'Where Asterisk listens: the address of one of its UDP transports for pjsip. A host name is resolved again every 2 seconds, and requires username and password.',
    ),
    name: singleSetting(
      'NAME',
      'lampfield',
      parseShortName,
      'The name of the sections in pjsip.conf.',
    ),
    username: singleSetting(
      'NAME',
      'none',
      undefinedIf('none', parseShortName),
      'The user name with which this node authenticates, if Asterisk requires it.',
    ),
    password: singleSetting(
      'PASSWORD',
      'none',
      undefinedIf('none', parseShortName),
      'The password that belongs to username.',
    ),
    passwordFile: singleSetting(
      'FILE',
      'none',
      undefinedIf('none', (text, directory) => ({
        password: readSecretFile(resolvePath(text, directory), 'the password file').text.trim(),
      })),
      'A file with the password, which other users must not be able to read. Without username, the name of the sections in pjsip.conf is used as the user name. The setup generates one for call forwarding.',
    ),
    follow: listSetting(
      'SWITCH',
      'none',
      oneOf(...userFeatures.map(({ name }) => name)),
      'The user features to synchronize: dnd (do not disturb), forwarding, or both. They are synchronized between all servers with this setting, for users that exist on all of them. Run "lampfield asterisk setup" after a change. forwarding needs a cluster key.',
    ),
    devicesIn: singleSetting(
      'REGEX',
      '.*',
      parseRegex,
      'Only devices that match are received from Asterisk. Case does not matter.',
    ),
    devicesOut: singleSetting(
      'REGEX',
      '.*',
      parseRegex,
      'Only devices that match are published to Asterisk.',
    ),
    devicesLocal: singleSetting(
      'REGEX',
      'none',
      undefinedIf('none', parseRegex),
      'Devices that are local to each server, such as parking slots. They are neither received from Asterisk nor published to it, unless they match the latest setting.',
    ),
    user: repeatedSetting(
      'NUMBER, DEVICES',
      'none',
      parseUserSetting,
      'The phones of a FreePBX user that are not named after the extension number. Other servers see them as the device User:NUMBER. "lampfield asterisk setup" sets it. Example: user = 200, DAHDI/1&PJSIP/5001',
    ),
    mailboxesIn: singleSetting(
      'REGEX',
      '.*',
      parseRegex,
      'Only mailboxes that match are received from Asterisk.',
    ),
    mailboxesOut: singleSetting(
      'REGEX',
      '.*',
      parseRegex,
      'Only mailboxes that match are published to Asterisk.',
    ),
    mailboxStorage: singleSetting(
      'auto|separate|shared',
      'auto',
      oneOf('auto', 'separate', 'shared'),
      'Whether each server stores its own voicemail, or all use the same storage (NFS, ODBC, IMAP). If Asterisk repeats an unchanged message count, separate ignores it and shared publishes it. auto publishes it unless many counts arrive together, which gives wrong results with pollmailboxes=yes on Asterisk 17 and later.',
    ),
  },
}

/**
 * Settings that older releases had and that now have no effect. Maps each `section.key` to the
 * warning that is shown if the file still contains it.
 */
export const removedSettings: Readonly<Record<string, string>> = {
  'general.coalesce_ms': 'coalesce_ms has had no effect since version 0.2: remove the line',
  'general.forget_after_s': 'forget_after_s has had no effect since version 0.2: remove the line',
  'general.peers':
    'peers has had no effect since version 0.2, because the cluster key decides who can join: set key_file, and remove the line',
  'asterisk.transport':
    'transport has had no effect since version 0.2, because nodes speak UDP with Asterisk: give it a UDP transport for pjsip, and remove the line',
  'asterisk.departed_mailboxes':
    'departed_mailboxes has had no effect since version 0.2: remove the line',
}

/** The parsed values of all settings, grouped by section of the configuration file. */
export type Settings = {
  readonly [Section in keyof SettingDefinitions]: {
    readonly [Name in keyof SettingDefinitions[Section]]: SettingValueOf<
      SettingDefinitions[Section][Name]
    >
  }
}
type SettingDefinitions = typeof settingDefinitions
type SettingValueOf<TSetting> = TSetting extends Setting<infer Value> ? Value : never

/**
 * Returns the settings for the bridge, which callers may need even while the bridge is disabled.
 * The returned type has no `off` mode, so `off` is replaced with the normal mode, `bridge`.
 */
export function bridgeSettingsOf({
  asterisk: { mode, username, password, passwordFile, ...others },
}: Settings): AsteriskSettings {
  const secret = passwordFile?.password ?? password
  const credentials =
    secret === undefined ? undefined : { username: username ?? others.name, password: secret }
  return { ...others, mode: mode === 'observe' ? 'observe' : 'bridge', credentials }
}

/** Returns the options for serving HTTP over TCP, or undefined if the `http` setting is off. */
export function httpOptionsOf({ general }: Settings): HttpOptions | undefined {
  const { http, httpTokenFile: tokenFile, httpReadTokenFile: readTokenFile } = general
  return http === undefined ? undefined : { ...http, tokenFile, readTokenFile }
}

function singleSetting<Value>(
  placeholder: string,
  defaultText: string,
  parse: ValueParser<Value>,
  help: string,
  { isReloadable = false } = {},
): Setting<Value> {
  return {
    placeholder,
    defaultText,
    help,
    isList: false,
    isReloadable,
    read(rawValues, errors) {
      for (const { source } of rawValues.slice(1)) {
        errors.push({ source, sentence: 'this is set a second time: keep one line' })
      }
      // The result is undefined if parsing failed, but callers check `errors` before relying on it.
      return parseEach(rawValues.slice(0, 1), parse, errors)[0] as Value
    },
  }
}

/** Defines a list setting that is repeated in the file, with one item per line. */
function repeatedSetting<Item>(
  placeholder: string,
  defaultText: string,
  parse: ValueParser<Item>,
  help: string,
  { isReloadable = false } = {},
): Setting<readonly Item[]> {
  const isItem = ({ text }: RawValue): boolean =>
    text !== 'none' && (text !== 'auto' || defaultText !== 'auto')
  return {
    placeholder,
    defaultText,
    help,
    isList: true,
    isReloadable,
    read: (rawValues, errors) => parseEach(rawValues.filter(isItem), parse, errors),
  }
}

/**
 * Defines a list setting whose items are separated by commas or spaces, or by repeating the line.
 */
function listSetting<Item>(
  placeholder: string,
  defaultText: string,
  parse: ValueParser<Item>,
  help: string,
  { isReloadable = false } = {},
): Setting<readonly Item[]> {
  const setting = repeatedSetting(placeholder, defaultText, parse, help, { isReloadable })
  const splitItems = ({ text, source }: RawValue): RawValue[] =>
    text.split(/[\s,]+/).map((item) => ({ text: stripQuotes(item), source }))
  return {
    ...setting,
    read: (rawValues, errors) => setting.read(rawValues.flatMap(splitItems), errors),
  }
}

function parseEach<Item>(
  rawValues: readonly RawValue[],
  parse: ValueParser<Item>,
  errors: ConfigProblem[],
): Item[] {
  return rawValues.flatMap(({ text, source }) => {
    try {
      if (text === '') throw invalidArgument('the value is missing')
      // Pass the directory against which relative paths are resolved. `source` is `FILE:LINE` for a
      // value from the configuration file, so `dirname` yields that file's directory. For a flag or
      // an environment variable, it yields the current directory.
      return [parse(text, dirname(source))]
    } catch (error) {
      if (!(error instanceof LampfieldError)) throw error
      errors.push({ source, sentence: error.message })
      return []
    }
  })
}

function undefinedIf<Value>(
  keyword: string,
  parse: ValueParser<Value>,
): ValueParser<Value | undefined> {
  return (text, directory) => (text === keyword ? undefined : parse(text, directory))
}

function oneOf<Word extends string>(...allowed: readonly Word[]): ValueParser<Word> {
  return (text) => {
    const choice = allowed.find((candidate) => candidate === text.toLowerCase())
    if (choice === undefined) {
      throw invalidArgument(`"${text}" is not valid here: use ${allowed.join(', ')}`)
    }
    return choice
  }
}

/** Parses a boolean, accepting the same words for yes and no as Asterisk does. */
function parseBoolean(text: string): boolean {
  return /^(yes|true|y|t|1|on)$/.test(
    oneOf('yes', 'true', 'y', 't', '1', 'on', 'no', 'false', 'n', 'f', '0', 'off')(text, ''),
  )
}

function parseHttpUrl(text: string): string {
  if (/^https?:\/\//i.test(text) && URL.canParse(text)) return text
  throw invalidArgument(`"${text.slice(0, 60)}" is not a URL such as https://pbx1.example.com/`)
}

/** Parses a whole number from `min` to `max` inclusive, or throws an `invalid-argument` error. */
export function parseWholeNumber(text: string, min: number, max: number): number {
  if (/^\d{1,10}$/.test(text) && Number(text) >= min && Number(text) <= max) return Number(text)
  throw invalidArgument(`"${text}" is not a whole number from ${min} to ${max}`)
}

function parseForgetAfterMs(text: string): number | undefined {
  if (text.toLowerCase() === 'never') return undefined

  const ms = parseDurationMs(text)
  if (ms === 0) throw invalidArgument(`"${text}" is too short: use at least 1s, or never`)
  return ms
}

function parseShortName(text: string): string {
  const errorMessage = nameErrorMessage(text, 64)
  if (errorMessage !== undefined) {
    throw invalidArgument(`"${text.slice(0, 64)}" is not valid here: ${errorMessage}`)
  }
  return text
}

function parsePattern(text: string): string {
  const errorMessage = nameErrorMessage(text)
  if (errorMessage !== undefined) {
    throw invalidArgument(
      `"${text.slice(0, 64)}" is not a pattern such as Custom:night*: ${errorMessage}`,
    )
  }
  return text
}

/** Resolves a path against `directory`, expanding a leading `~/` to the home directory. */
export function resolvePath(text: string, directory: string): string {
  return text.startsWith('~/') ? join(homedir(), text.slice(2)) : resolve(directory, text)
}

/**
 * Parses a `hint` setting: `EXTENSION[@CONTEXT], DEVICES`. As in Asterisk's dialplan, an omitted
 * context means `default`.
 */
function parseHintSetting(text: string): readonly [extension: string, hint: Hint] {
  const withoutQuotes = text.replaceAll(/["“”]/g, '')
  const [, extension, context = '@default', devices = ''] =
    /^([^\s@,]+)(@[^\s@,]+)?\s*,(.+)$/.exec(withoutQuotes) ?? []
  const hint = parseHint(devices)
  if (extension !== undefined && hint.devices.length + hint.presence.length > 0) {
    return [extension + context, hint]
  }
  throw invalidArgument(
    `"${text.slice(0, 80)}" is not a hint such as 1234@default, PJSIP/alice&Custom:door`,
  )
}

function parseUserSetting(text: string): readonly [number: string, devices: readonly string[]] {
  const [, number, phones = ''] = /^(\d+)\s*,(.+)$/.exec(text.replaceAll(/["“”]/g, '')) ?? []
  const { devices } = parseHint(phones)
  if (number !== undefined && devices.length > 0) return [number, devices]
  throw invalidArgument(
    `"${text.slice(0, 80)}" is not a number and its phones, such as 200, DAHDI/1&PJSIP/5001`,
  )
}

function parseProgramPath(text: string, directory: string): string {
  const file = resolvePath(text, directory)
  try {
    accessSync(file, constants.X_OK)
    return file
  } catch (cause) {
    throw new LampfieldError(
      'invalid-argument',
      `${file} is not a program that this user can run: give its full path, without arguments`,
      { cause },
    )
  }
}

/**
 * Returns the default data directory. This is the system service's directory if it exists or if the
 * user is root, and a per-user directory otherwise. systemd passes the service's directory in
 * `STATE_DIRECTORY`.
 *
 * The service's directory is the default even for ordinary users, so that their CLI commands reach
 * the running service. This also prevents starting a second node by accident. That node would have
 * the same entity ID as the service, and would replace the service's states.
 */
function defaultDataDirectory(): string {
  const serviceDirectory = process.env['STATE_DIRECTORY'] ?? '/var/lib/lampfield'
  return process.getuid?.() === 0 || existsSync(serviceDirectory)
    ? serviceDirectory
    : userDataDirectory()
}

export function userDataDirectory(): string {
  return join(homedir(), '.local/state/lampfield')
}

/**
 * JavaScript equivalents of the POSIX character classes, for use inside brackets. Letters are
 * listed only in lower case, because filters match case-insensitively.
 */
const posixClasses: Readonly<Record<string, string>> = {
  alnum: 'a-z0-9',
  alpha: 'a-z',
  blank: ' \\t',
  digit: '0-9',
  lower: 'a-z',
  punct: '!-\\/:-@\\[-`{-~',
  space: '\\s',
  upper: 'a-z',
  xdigit: '0-9a-f',
}

/**
 * Parses a POSIX regular expression as used in Asterisk's filters, such as `^PJSIP/[[:digit:]]+$`.
 * A class with only one pair of brackets, `[:digit:]`, is a common mistake and is accepted too.
 */
function parseRegex(text: string): RegExp {
  const source = text.replaceAll(/\[(?:\[:[a-z]+:\]|[^\]])+\]/g, (bracketExpression) =>
    (/^\[:[a-z]+:\]$/.test(bracketExpression)
      ? `[${bracketExpression}]`
      : bracketExpression
    ).replaceAll(/\[:([a-z]+):\]/g, (posixClass, name: string) => posixClasses[name] ?? posixClass),
  )
  try {
    return new RegExp(source, 'i')
  } catch (error) {
    throw invalidArgument((error as Error).message)
  }
}

/** Parses an `IP:PORT` address for HTTP or SIP. A bare port number means that port on 127.0.0.1. */
function parseIpAddress(text: string): Address {
  const hostAndPort = /^\d{1,5}$/.test(text) ? `127.0.0.1:${text}` : text
  if (!/:\d{1,5}$|^\//.test(hostAndPort)) {
    throw invalidArgument(
      `"${text.slice(0, 60)}" is not an address: write an IP address and a port, such as 127.0.0.1:8090`,
    )
  }
  const [, protocol, host = '', , port] = parseAddress(hostAndPort).split('/')
  if (protocol?.startsWith('ip') !== true && host !== 'localhost') {
    throw invalidArgument(`"${text}" has a name: write an IP address, such as 127.0.0.1:8090`)
  }
  return { host: host === 'localhost' ? '127.0.0.1' : host, port: Number(port) }
}

/** Parses a SIP address. Host names are allowed, because containers reach each other by name. */
function parseSipAddress(text: string): Address {
  const [, host, port] = /^(?!localhost:)([a-z][\w.-]*):(\d{1,5})$/i.exec(text) ?? []
  return host === undefined
    ? parseIpAddress(text)
    : { host, port: parseWholeNumber(port!, 1, 65_535) }
}
