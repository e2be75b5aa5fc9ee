/**
 * Writes a cluster's key and settings into the files of this server. All other lines of the
 * configuration stay.
 */
import { spawnSync } from 'node:child_process'
import { existsSync, realpathSync, statSync } from 'node:fs'
import { dirname, resolve } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { invalid, LampfieldError } from '../../model/error.ts'
import { CommandError } from '../command-error.ts'
import { clusterKeyText, readClusterKeys } from '../configuration/cluster-key.ts'
import { readConf, type ConfEntry } from '../configuration/conf-file.ts'
import { faultsError, readConfiguration } from '../configuration/configuration.ts'
import { widenDirectory, type Rights } from '../files/disk.ts'
import { Draft, inUtf8 } from '../files/draft.ts'
import type { Invitation } from './invitation.ts'

const keyName = 'cluster.key'

/** Writes all files or none. Returns a message for each one. */
export function writeClusterConf(
  config: string,
  dataDirectory: string,
  invitation: Invitation,
): string[] {
  const { cluster, keys } = invitation
  const keyFile = resolve(dirname(config), keyName)
  const draft = new Draft()
  try {
    const before = draft.readText(config)
    const keptAs = hasOtherKeys(keyFile, keys) ? `.${Date.now()}.old` : undefined
    const owner = ownerOfNode(dataDirectory)
    const secret = { uid: owner.uid, gid: owner.gid, mode: 0o600 }
    draft.write(keyFile, clusterKeyText(keys), 'copy the cluster key from another server', {
      secret,
      keptAs,
    })
    const text = withInvitation(before ?? '', invitation)
    const added = text
      .split('\n')
      .filter((line) => line !== '' && !(before ?? '').split('\n').includes(line))
    if (text !== before) {
      draft.write(config, inUtf8(text), `write ${added.map((line) => `"${line}"`).join(', ')}`)
    }
    const { blockers } = draft
    if (blockers.length > 0) {
      throw new CommandError([...blockers, 'Nothing was changed.'].join('\n'))
    }
    draft.apply()
    const { settings, faults } = readConfiguration({ config, keyFile }, {})
    if (faults.length > 0) throw invalid(`${faultsError({ faults }).message}\nnothing was changed`)
    if (settings.general.cluster !== cluster) {
      throw invalid(`the name of the cluster cannot be written into ${config}: nothing was changed`)
    }
    const widened = grantAccess(dirname(keyFile), owner)
    draft.commit()
    return [
      `Wrote ${keyFile} and ${config}.`,
      ...widened,
      ...(keptAs === undefined ? [] : [`The earlier key is in ${realpathSync(keyFile)}${keptAs}.`]),
    ]
  } catch (cause) {
    draft.restore()
    if (cause instanceof LampfieldError || cause instanceof CommandError) throw cause
    const { code, message } = cause as NodeJS.ErrnoException
    const remedy = code === 'EACCES' || code === 'EPERM' ? ': run this command as root' : ''
    throw new CommandError(`${dirname(keyFile)} cannot be written (${message})${remedy}`, { cause })
  }
}

/**
 * Lets the user of the node reach the files of a directory, with as few new rights as possible.
 * Returns a message if it changed any.
 */
function grantAccess(directory: string, user: Pick<Rights, 'uid' | 'gid'>): string[] {
  const { uid, gid, mode } = statSync(directory)
  if (user.uid <= 0 || user.uid === uid) return []

  const furtherGroups =
    spawnSync('id', ['-G', String(user.uid)], { encoding: 'utf8' }).stdout.match(/\d+/g) ?? []
  const bit = [user.gid, ...furtherGroups.map(Number)].includes(gid) ? 0o010 : 0o001
  if ((mode & bit) !== 0) return []

  widenDirectory(directory, bit)
  const [before, after] = [mode, mode | bit].map((each) => (each & 0o777).toString(8))
  return [
    `Changed the mode of ${directory} from ${before} to ${after}, so that the user of the node can reach its key.`,
  ]
}

function withInvitation(before: string, { cluster, peers, latest }: Invitation): string {
  const known = entriesOf(before, 'general', 'peer').map(({ value }) => value)
  const knownPeers = known.flatMap((value) => value.split(/[\s,]+/))
  let text = withSetting(before, 'general', 'peer', [
    ...known,
    ...peers.filter((peer) => !knownPeers.includes(peer)),
  ])
  text = withSetting(withSetting(text, 'general', 'key_file', [keyName]), 'general', 'cluster', [
    cluster,
  ])
  return withSetting(text, 'reducers', 'latest', latest)
}

function hasOtherKeys(file: string, keys: readonly Uint8Array[]): boolean {
  try {
    return !isDeepStrictEqual(readClusterKeys(file), keys)
  } catch (error) {
    if (!(error instanceof LampfieldError)) throw error
    return existsSync(file)
  }
}

const entriesOf = (text: string, section: string, key: string): ConfEntry[] =>
  readConf('', text, []).filter((entry) => entry.section === section && entry.key === key)

/** The text with these lines for a setting. Lines with other values become comments. */
function withSetting(
  text: string,
  section: string,
  key: string,
  values: readonly string[],
): string {
  const entries = entriesOf(text, section, key)
  const obsolete = new Set(
    entries.filter(({ value }) => !values.includes(value)).map(({ line }) => line - 1),
  )
  const lines = text.split('\n').map((line, index) => (obsolete.has(index) ? `; ${line}` : line))
  const added = values
    .filter((value) => !entries.some((entry) => entry.value === value))
    .map((value) => `${key} = ${value.replaceAll(';', '\\;')}`)
  if (added.length === 0) return lines.join('\n')
  // The first place where a line belongs to the section. A header can also be in a block
  // comment.
  for (const [index, line] of lines.entries()) {
    if (!line.trim().startsWith('[')) continue
    const next = lines.toSpliced(index + 1, 0, ...added).join('\n')
    if (entriesOf(next, section, key).some((entry) => entry.line === index + 2)) return next
  }
  return `${lines.join('\n').trimEnd()}\n\n[${section}]\n${added.join('\n')}\n`.trimStart()
}

/**
 * The user of the node owns its data directory. Before its first start it is the user of the
 * service.
 */
function ownerOfNode(dataDirectory: string): Pick<Rights, 'uid' | 'gid'> {
  if (existsSync(dataDirectory)) return statSync(dataDirectory)
  const [uid, gid] = ['-u', '-g'].map((flag) =>
    Number.parseInt(spawnSync('id', [flag, 'lampfield'], { encoding: 'utf8' }).stdout, 10),
  )
  return uid! >= 0 && gid! >= 0 ? { uid: uid!, gid: gid! } : { uid: -1, gid: -1 }
}
