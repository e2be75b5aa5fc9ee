/** Parses the values of settings: words, numbers, paths, patterns, hints and addresses. */
import { accessSync, constants } from 'node:fs'
import { homedir } from 'node:os'
import { join, resolve } from 'node:path'
import type { Address } from '../../../pbx/bridge/settings.ts'
import { parseAddress } from '../../../engine/network/address.ts'
import { invalidArgument, LampfieldError } from '../../../engine/model/error.ts'
import { parseHint, type Hint } from '../../../pbx/states/hint.ts'
import { nameErrorMessage } from '../../../engine/model/name.ts'
import { parseDurationMs } from '../../user-io/duration.ts'

/**
 * Parses one setting value, or throws a `LampfieldError`. Relative paths are resolved against
 * `directory`.
 */
export type ValueParser<Value> = (text: string, directory: string) => Value

export function undefinedIf<Value>(
  keyword: string,
  parse: ValueParser<Value>,
): ValueParser<Value | undefined> {
  return (text, directory) => (text === keyword ? undefined : parse(text, directory))
}

export function oneOf<Word extends string>(...allowed: readonly Word[]): ValueParser<Word> {
  return (text) => {
    const choice = allowed.find((candidate) => candidate === text.toLowerCase())
    if (choice === undefined) {
      throw invalidArgument(`"${text}" is not valid here: use ${allowed.join(', ')}`)
    }
    return choice
  }
}

/** Parses a boolean, accepting the same words for yes and no as Asterisk does. */
export function parseBoolean(text: string): boolean {
  return /^(yes|true|y|t|1|on)$/.test(
    oneOf('yes', 'true', 'y', 't', '1', 'on', 'no', 'false', 'n', 'f', '0', 'off')(text, ''),
  )
}

export function parseHttpUrl(text: string): string {
  if (/^https?:\/\//i.test(text) && URL.canParse(text)) return text
  throw invalidArgument(`"${text.slice(0, 60)}" is not a URL such as https://pbx1.example.com/`)
}

/** Parses a whole number from `min` to `max` inclusive, or throws an `invalid-argument` error. */
export function parseWholeNumber(text: string, min: number, max: number): number {
  if (/^\d{1,10}$/.test(text) && Number(text) >= min && Number(text) <= max) return Number(text)
  throw invalidArgument(`"${text}" is not a whole number from ${min} to ${max}`)
}

export function parseForgetAfterMs(text: string): number | undefined {
  if (text.toLowerCase() === 'never') return undefined

  const ms = parseDurationMs(text)
  if (ms === 0) throw invalidArgument(`"${text}" is too short: use at least 1s, or never`)
  return ms
}

export function parseShortName(text: string): string {
  const errorMessage = nameErrorMessage(text, 64)
  if (errorMessage !== undefined) {
    throw invalidArgument(`"${text.slice(0, 64)}" is not valid here: ${errorMessage}`)
  }
  return text
}

export function parseDeviceName(text: string): string {
  if (nameErrorMessage(text) !== undefined || !/^[^/]+\/./.test(text)) {
    throw invalidArgument(`"${text.slice(0, 64)}" is not a device such as PJSIP/provider`)
  }
  return text
}

export function parseDevicePrefix(text: string): string {
  if (!/^\w+[/:]$/.test(text)) {
    throw invalidArgument(`"${text.slice(0, 64)}" is not a device prefix such as pjsip/ or custom:`)
  }
  return text
}

export function parsePattern(text: string): string {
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
export function parseHintSetting(text: string): readonly [extension: string, hint: Hint] {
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

export function parseUserSetting(
  text: string,
): readonly [number: string, devices: readonly string[]] {
  const [, number, phones = ''] = /^(\d+)\s*,(.+)$/.exec(text.replaceAll(/["“”]/g, '')) ?? []
  const { devices } = parseHint(phones)
  if (number !== undefined && devices.length > 0) return [number, devices]
  throw invalidArgument(
    `"${text.slice(0, 80)}" is not a number and its phones, such as 200, DAHDI/1&PJSIP/5001`,
  )
}

export function parseProgramPath(text: string, directory: string): string {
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
export function parseRegex(text: string): RegExp {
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
export function parseIpAddress(text: string): Address {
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
export function parseSipAddress(text: string): Address {
  const [, host, port] = /^(?!localhost:)([a-z][\w.-]*):(\d{1,5})$/i.exec(text) ?? []
  return host === undefined
    ? parseIpAddress(text)
    : { host, port: parseWholeNumber(port!, 1, 65_535) }
}
