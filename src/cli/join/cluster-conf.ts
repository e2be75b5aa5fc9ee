/** Writes a cluster's key and settings into the files of this server. All other lines of the configuration stay. */
import { spawnSync } from 'node:child_process'
import { chmodSync, chownSync, existsSync, mkdirSync, realpathSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { dirname, resolve } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { readTextFile } from '../../control/text-file.ts'
import { invalid, LampfieldError } from '../../model/error.ts'
import { clusterKeyText, readClusterKeys } from '../cluster-key.ts'
import { readConf, type ConfEntry } from '../conf-file.ts'
import { faultsError, readConfiguration } from '../configuration.ts'
import type { Invitation } from './invitation.ts'

const keyName = 'cluster.key'

interface Rights {
  readonly uid: number
  readonly gid: number
  readonly mode: number
}

/** Writes all files or none. Returns a sentence for each one. */
export function writeClusterConf(config: string, dataDirectory: string, { cluster, keys, peers, latest }: Invitation): string[] {
  const keyFile = resolve(dirname(config), keyName)
  const before = existsSync(config) ? readTextFile(config, config).text : ''
  const known = entriesOf(before, 'general', 'peer').map(({ value }) => value)
  const knownPeers = known.flatMap((value) => value.split(/[\s,]+/))
  let text = withSetting(before, 'general', 'peer', [...known, ...peers.filter((peer) => !knownPeers.includes(peer))])
  text = withSetting(withSetting(text, 'general', 'key_file', [keyName]), 'general', 'cluster', [cluster])
  text = withSetting(text, 'reducers', 'latest', latest)
  // A link stays a link.
  const target = existsSync(config) ? realpathSync(config) : config
  const [nextConf, nextKey] = [`${target}.new`, `${keyFile}.new`]
  try {
    mkdirSync(dirname(keyFile), { recursive: true })
    if (!existsSync(config)) chmodSync(dirname(keyFile), statSync(dirname(keyFile)).mode | 0o011)
    create(nextKey, clusterKeyText(keys), { ...ownerOfNode(dataDirectory), mode: 0o600 })
    create(nextConf, text, existsSync(target) ? statSync(target) : { ...statSync(dirname(target)), mode: 0o644 })
    const { settings, faults } = readConfiguration({ config: nextConf, keyFile: nextKey }, {})
    if (faults.length > 0) throw invalid(`${faultsError({ faults }).message.replaceAll(nextConf, config)}\nnothing was changed`)
    if (settings.general.cluster !== cluster) throw invalid(`the name of the cluster cannot be written into ${config}: nothing was changed`)
    const kept = hasOtherKeys(keyFile, keys) ? `${keyFile}.${Date.now()}.old` : undefined
    if (kept !== undefined) renameSync(keyFile, kept)
    renameSync(nextKey, keyFile)
    renameSync(nextConf, target)
    return [`Wrote ${keyFile} and ${config}.`, ...(kept === undefined ? [] : [`The earlier key is in ${kept}.`])]
  } catch (cause) {
    if (cause instanceof LampfieldError) throw cause
    const { code, message } = cause as NodeJS.ErrnoException
    const remedy = code === 'EACCES' || code === 'EPERM' ? ': run this command as root' : ''
    throw new LampfieldError('data-directory-unusable', `${dirname(keyFile)} cannot be written (${message})${remedy}`, { cause })
  } finally {
    for (const file of [nextConf, nextKey]) if (existsSync(file)) rmSync(file)
  }
}

function hasOtherKeys(file: string, keys: readonly Uint8Array[]): boolean {
  try {
    return !isDeepStrictEqual(readClusterKeys(file), keys)
  } catch {
    return existsSync(file)
  }
}

const entriesOf = (text: string, section: string, key: string): ConfEntry[] =>
  readConf('', text, []).filter((entry) => entry.section === section && entry.key === key)

/** The text with these lines for a setting. Lines with other values become comments. */
function withSetting(text: string, section: string, key: string, values: readonly string[]): string {
  const entries = entriesOf(text, section, key)
  const obsolete = new Set(entries.filter(({ value }) => !values.includes(value)).map(({ source }) => Number(source.slice(1)) - 1))
  const lines = text.split('\n').map((line, index) => (obsolete.has(index) ? `; ${line}` : line))
  const added = values
    .filter((value) => !entries.some((entry) => entry.value === value))
    .map((value) => `${key} = ${value.replaceAll(';', '\\;')}`)
  if (added.length === 0) return lines.join('\n')
  // The first place where a line belongs to the section. A header can also stand in a block comment.
  for (const [index, line] of lines.entries()) {
    if (!line.trim().startsWith('[')) continue
    const next = lines.toSpliced(index + 1, 0, ...added).join('\n')
    if (entriesOf(next, section, key).some(({ source }) => source === `:${index + 2}`)) return next
  }
  return `${lines.join('\n').trimEnd()}\n\n[${section}]\n${added.join('\n')}\n`.trimStart()
}

/** The user of the node owns its data directory. Before its first start it is the user of the service. */
function ownerOfNode(dataDirectory: string): Pick<Rights, 'uid' | 'gid'> {
  if (existsSync(dataDirectory)) return statSync(dataDirectory)
  const [uid, gid] = ['-u', '-g'].map((flag) => Number.parseInt(spawnSync('id', [flag, 'lampfield'], { encoding: 'utf8' }).stdout, 10))
  return uid! >= 0 && gid! >= 0 ? { uid: uid!, gid: gid! } : { uid: -1, gid: -1 }
}

function create(file: string, text: string, { uid, gid, mode }: Rights): void {
  rmSync(file, { force: true })
  writeFileSync(file, text, { flag: 'wx', mode: 0o600, flush: true })
  if (process.getuid?.() === 0) chownSync(file, uid, gid)
  chmodSync(file, mode)
}
