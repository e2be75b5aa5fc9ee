/** What the Asterisk on this machine has loaded, as its console shows it. */
import { lstatSync, statSync } from 'node:fs'
import type { Address } from '../../../asterisk/settings.ts'
import { runAsteriskCommand } from '../../subprocess.ts'

/** The console truncates the name of an endpoint here. */
const maxListedNameBytes = 51

export interface Transport extends Address {
  readonly name: string
  readonly protocol: string
}

/** A section that tells Asterisk which endpoint sends from an address. */
export interface IdentifySection {
  readonly name: string
  readonly endpoint: string
  /** Such as `10.0.0.0/8` and `!10.0.0.1/32`. */
  readonly matches: readonly string[]
}

export interface RunningAsterisk {
  /** Undefined for a build without a release number, such as `GIT-master-f0c1c1a`. */
  readonly majorVersion: number | undefined
  /** The directory of its configuration. */
  readonly configDirectory: string
  readonly moduleDirectory: string
  readonly logDirectory: string
  /** The user and group that it runs as. */
  readonly user: { readonly uid: number; readonly gid: number }
  readonly hasEntityId: boolean
  /** The modules that run, such as `res_pjsip.so`. */
  readonly modules: ReadonlySet<string>
  readonly transports: readonly Transport[]
  /** See `listedName`. */
  readonly endpoints: readonly string[]
  readonly identifies: readonly IdentifySection[]
  /**
   * The ways in which it finds the endpoint of a request, in its order: `ip`, `username`,
   * `anonymous`.
   */
  readonly identifiers: readonly string[]
}

/** `firstTimeoutMs` applies to the first command, which needs no work. */
export async function inspectAsterisk(firstCommandTimeoutMs?: number): Promise<RunningAsterisk> {
  const settings = await runAsteriskCommand('core show settings', firstCommandTimeoutMs)
  const findSetting = (name: string): string | undefined =>
    new RegExp(`${name}: +(.+)`).exec(settings)?.[1]?.trim()
  const configDirectory = findSetting('Configuration directory') ?? '/etc/asterisk'

  // While Asterisk boots, it has only some of its modules.
  await runAsteriskCommand('core waitfullybooted')
  const [modules, transports, endpoints, identifies, identifiers] = await Promise.all([
    readTable('module show', /^(\S+\.so) .* \d+ +Running\b/gm),
    readTransports(),
    readTable('pjsip list endpoints', /^ Endpoint: {2}([^</\n][^/\n]{0,50})/gm),
    readIdentifies(),
    readTable('pjsip show identifiers', /^(\w+) *$/gm),
  ])

  return {
    majorVersion: parseMajorVersion(findSetting('Version') ?? ''),
    configDirectory,
    moduleDirectory: findSetting('Module directory') ?? '/usr/lib/asterisk/modules',
    logDirectory: findSetting('Log directory') ?? '/var/log/asterisk',
    user: findAsteriskUser(findSetting('PID file') ?? '', configDirectory),
    hasEntityId: findSetting('Entity ID') !== '00:00:00:00:00:00',
    modules: new Set(modules.flat()),
    transports,
    endpoints: endpoints.flat().map((name) => name.trim()),
    identifies,
    identifiers: identifiers.flat(),
  }
}

/** `pjsip list endpoints` omits those behind a `memory_cache`, so this asks for one by name. */
export async function hasEndpoint(name: string): Promise<boolean> {
  return /^ Endpoint: {2}[^<]/m.test(await runAsteriskCommand(`pjsip show endpoint "${name}"`))
}

/** The name of an endpoint as the console lists it: truncated, and only up to a slash. */
export const listedNameOf = (endpoint: string): string =>
  endpoint.split('/')[0]!.slice(0, maxListedNameBytes).trim()

/** Whether the full name can be longer than this listed one. */
export const isTruncated = (listed: string): boolean => listed.length === maxListedNameBytes

/** Reads versions such as `16.28.0~dfsg`, `certified/18.9-cert4` and `GIT-20-f0c1c1a`. */
function parseMajorVersion(version: string): number | undefined {
  const [, major] = /^(?:certified[/-]|GIT-)?(\d+)[.-]/.exec(version) ?? []
  return major === undefined ? undefined : Number(major)
}

async function readTable(command: string, rowPattern: RegExp): Promise<string[][]> {
  const output = await runAsteriskCommand(command)
  return Array.from(output.matchAll(rowPattern), ([, ...cells]) => cells)
}

async function readTransports(): Promise<Transport[]> {
  const rowPattern = /^ *Transport: +(.+?) +(\w+) +\d+ +\d+ +\[?([^\s\]]+)\]?:(\d+)/gm
  const rows = await readTable('pjsip show transports', rowPattern)
  return rows.map(([name = '', protocol = '', host = '', port]) => ({
    name,
    protocol,
    host,
    port: Number(port),
  }))
}

async function readIdentifies(): Promise<IdentifySection[]> {
  const rowPattern = /^ Identify: +([^<\n].*)\/(.*)((?:\n +Match: .*)*)/gm
  const rows = await readTable('pjsip show identifies', rowPattern)
  return rows.map(([name = '', endpoint = '', matches = '']) => ({
    name,
    endpoint: endpoint.trim(),
    matches: matches.match(/(?<=Match: )\S+/g) ?? [],
  }))
}

/** Asterisk writes its PID file after it has dropped the privileges of root. */
function findAsteriskUser(pidFile: string, configDirectory: string): RunningAsterisk['user'] {
  const stats =
    lstatSync(pidFile, { throwIfNoEntry: false }) ??
    statSync(configDirectory, { throwIfNoEntry: false })
  return { uid: stats?.uid ?? -1, gid: stats?.gid ?? -1 }
}
