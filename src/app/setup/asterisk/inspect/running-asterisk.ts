/** Queries the console of the local Asterisk for its settings, modules and PJSIP objects. */
import { lstatSync, statSync } from 'node:fs'
import type { Address } from '../../../../pbx/bridge/settings.ts'
import { runAsteriskCommand } from '../../subprocess.ts'
import { readCompleteListing, type ListingFormat } from './listing.ts'

/** Asterisk's console truncates endpoint names to this length in its listings. */
const truncatedEndpointNameLength = 51

const moduleFormat: ListingFormat = {
  row: / \d+ +(?:Not )?Running\b/g,
  total: /^(\d+) modules loaded/m,
}
const pjsipFormat: ListingFormat = {
  row: /^ ?(?:Endpoint|Transport|Identify): +[^< ]/gm,
  total: /^Objects found: (\d+)/m,
}

export interface Transport extends Address {
  readonly name: string
  readonly protocol: string
}

/**
 * A PJSIP `identify` section, which assigns requests from certain source addresses to an endpoint.
 */
export interface IdentifySection {
  readonly name: string
  readonly endpoint: string
  /** The networks to match or, with `!`, to exclude, such as `10.0.0.0/8` and `!10.0.0.1/32`. */
  readonly matches: readonly string[]
}

export interface RunningAsterisk {
  /**
   * Asterisk's major version, or undefined for a build without a release number, such as
   * `GIT-master-f0c1c1a`.
   */
  readonly majorVersion: number | undefined
  /** Whether an `identify` section can match a source port. */
  readonly canMatchPort: boolean
  readonly configDirectory: string
  readonly moduleDirectory: string
  readonly logDirectory: string
  /** The user and group that the Asterisk process runs as. */
  readonly user: { readonly uid: number; readonly gid: number }
  readonly hasEntityId: boolean
  /** File names of the running modules, such as `res_pjsip.so`. */
  readonly modules: ReadonlySet<string>
  readonly transports: readonly Transport[]
  /**
   * Names of the PJSIP endpoints as the console lists them, which may be truncated (see
   * `listedNameOf`).
   */
  readonly endpoints: readonly string[]
  readonly identifySections: readonly IdentifySection[]
  /**
   * The methods by which Asterisk matches a request to an endpoint, in the order it tries them,
   * such as `ip`, `username` and `anonymous`.
   */
  readonly endpointIdentifierOrder: readonly string[]
}

/**
 * Queries the running Asterisk for its directories, modules and PJSIP objects.
 * `firstCommandTimeoutMs` applies only to the first console command. That command is cheap, so a
 * caller can pass a short timeout to detect a hung Asterisk quickly.
 */
export async function inspectAsterisk(firstCommandTimeoutMs?: number): Promise<RunningAsterisk> {
  const settings = await runAsteriskCommand('core show settings', firstCommandTimeoutMs)
  const findSetting = (name: string): string | undefined =>
    new RegExp(`${name}: +(.+)`).exec(settings)?.[1]?.trim()
  const configDirectory = findSetting('Configuration directory') ?? '/etc/asterisk'

  // Wait for Asterisk to finish booting, because until then only some of its modules are loaded.
  await runAsteriskCommand('core waitfullybooted')
  const [modules, transports, endpoints, identifySections, identifiers] = await Promise.all([
    readTable('module show', /^(\S+\.so) .* \d+ +Running\b/gm, moduleFormat),
    readTransports(),
    readTable('pjsip list endpoints', /^ Endpoint: {2}([^</\n][^/\n]{0,50})/gm, pjsipFormat),
    readIdentifySections(),
    runAsteriskCommand('pjsip show identifiers'),
  ])

  return {
    majorVersion: parseMajorVersion(findSetting('Version') ?? ''),
    canMatchPort: canMatchPort(findSetting('Version') ?? ''),
    configDirectory,
    moduleDirectory: findSetting('Module directory') ?? '/usr/lib/asterisk/modules',
    logDirectory: findSetting('Log directory') ?? '/var/log/asterisk',
    user: findAsteriskUser(findSetting('PID file') ?? '', configDirectory),
    hasEntityId: findSetting('Entity ID') !== '00:00:00:00:00:00',
    modules: new Set(modules.flat()),
    transports,
    endpoints: endpoints.flat().map((name) => name.trim()),
    identifySections,
    endpointIdentifierOrder: identifiers.match(/^\w+(?= *$)/gm) ?? [],
  }
}

/**
 * Whether Asterisk has a PJSIP endpoint with this name. The endpoint is queried by name, because
 * `pjsip list endpoints` can omit database endpoints if sorcery.conf configures a `memory_cache`.
 */
export async function hasEndpoint(name: string, timeoutMs?: number): Promise<boolean> {
  const output = await runAsteriskCommand(`pjsip show endpoint "${name}"`, timeoutMs)
  return /^ Endpoint: {2}[^<]/m.test(output)
}

/**
 * Returns an endpoint's name as it appears in console listings: cut at the first slash, and
 * truncated.
 */
export const listedNameOf = (endpoint: string): string =>
  endpoint.split('/')[0]!.slice(0, truncatedEndpointNameLength).trim()

/** Whether a name from a console listing may have been truncated. */
export const isTruncated = (listed: string): boolean =>
  listed.length === truncatedEndpointNameLength

/**
 * Extracts the major version from strings such as `16.28.0~dfsg`, `certified/18.9-cert4` and
 * `GIT-20-f0c1c1a`.
 */
function parseMajorVersion(version: string): number | undefined {
  const [, major] = /^(?:certified[/-]|GIT-)?(\d+)[.-]/.exec(version) ?? []
  return major === undefined ? undefined : Number(major)
}

/** Ports in `identify` sections were added in Asterisk 13.31, 16.8 and 17.2. */
function canMatchPort(version: string): boolean {
  const major = parseMajorVersion(version)
  if (major === undefined || major >= 18) return true

  const minor = Number(/^(?:certified[/-])?\d+\.(\d+)/.exec(version)?.[1] ?? 0)
  const firstMinors: Readonly<Record<number, number>> = { 13: 31, 16: 8, 17: 2 }
  return minor >= (firstMinors[major] ?? Number.POSITIVE_INFINITY)
}

async function readTable(
  command: string,
  rowPattern: RegExp,
  format: ListingFormat,
): Promise<string[][]> {
  const output = await readCompleteListing(command, format)
  return Array.from(output.matchAll(rowPattern), ([, ...cells]) => cells)
}

async function readTransports(): Promise<Transport[]> {
  const rowPattern = /^ *Transport: +(.+?) +(\w+) +\d+ +\d+ +\[?([^\s\]]+)\]?:(\d+)/gm
  const rows = await readTable('pjsip show transports', rowPattern, pjsipFormat)
  return rows.map(([name = '', protocol = '', host = '', port]) => ({
    name,
    protocol,
    host,
    port: Number(port),
  }))
}

async function readIdentifySections(): Promise<IdentifySection[]> {
  const rowPattern = /^ Identify: +([^<\n ].*)\/(.*)((?:\n +Match: .*)*)/gm
  const rows = await readTable('pjsip show identifies', rowPattern, pjsipFormat)
  return rows.map(([name = '', endpoint = '', matches = '']) => ({
    name,
    endpoint: endpoint.trim(),
    matches: matches.match(/(?<=Match: )\S+/g) ?? [],
  }))
}

/**
 * Infers Asterisk's user from the owner of its PID file, which Asterisk writes after dropping root
 * privileges. Falls back to the owner of the configuration directory.
 */
function findAsteriskUser(pidFile: string, configDirectory: string): RunningAsterisk['user'] {
  const stats =
    lstatSync(pidFile, { throwIfNoEntry: false }) ??
    statSync(configDirectory, { throwIfNoEntry: false })
  return { uid: stats?.uid ?? -1, gid: stats?.gid ?? -1 }
}
