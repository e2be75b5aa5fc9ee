/**
 * Saves a cluster's key and settings in this server's key file and lampfield.conf, for `lampfield
 * join` and `lampfield invite`. Unrelated lines of lampfield.conf are left unchanged.
 */
import { spawnSync } from 'node:child_process'
import { existsSync, realpathSync, statSync } from 'node:fs'
import { dirname, resolve } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { invalidArgument, LampfieldError, messageOf } from '../../../engine/model/error.ts'
import { formatKeyFile } from '../../../engine/model/key-file.ts'
import { CommandError } from '../../user-io/command-error.ts'
import { readClusterKeys } from '../../daemon/configuration/cluster-key.ts'
import { configurationError, readConfiguration } from '../../daemon/configuration/configuration.ts'
import { findEntries, withSetting } from '../files/conf-editor.ts'
import { addDirectoryModeBits, type FilePermissions } from '../files/disk.ts'
import { findNodeOwner } from '../files/node-owner.ts'
import { Draft, toUtf8Content } from '../files/draft.ts'
import type { Invitation } from './invitation.ts'

const keyFileName = 'cluster.key'

/**
 * Writes the cluster key and the configuration file, either both or neither. Returns messages that
 * tell the user what was changed. `copyOf` declares this server a warm spare of that server.
 */
export function writeClusterConf(
  configFile: string,
  dataDirectory: string,
  invitation: Invitation,
  copyOf?: string,
): string[] {
  const { cluster, keys } = invitation
  const keyFile = resolve(dirname(configFile), keyFileName)
  const draft = new Draft()
  try {
    const before = draft.readText(configFile)
    const owner = findNodeOwner(dataDirectory)
    const backupMessages = draftKeyFile(draft, keyFile, keys, owner)
    const joinedText = withInvitation(before ?? '', invitation)
    const text =
      copyOf === undefined ? joinedText : withSetting(joinedText, 'asterisk', 'copy_of', [copyOf])
    const addedLines = text
      .split('\n')
      .filter((line) => line !== '' && !(before ?? '').split('\n').includes(line))
    if (text !== before) {
      draft.write(
        configFile,
        toUtf8Content(text),
        `write ${addedLines.map((line) => `"${line}"`).join(', ')}`,
      )
    }
    const { blockers } = draft
    if (blockers.length > 0) {
      throw new CommandError([...blockers, 'Nothing was changed.'].join('\n'))
    }
    draft.apply()
    const { settings, errors } = readConfiguration({ config: configFile, keyFile }, {})
    if (errors.length > 0) {
      throw invalidArgument(`${configurationError({ errors }).message}\nnothing was changed`)
    }
    if (settings.general.cluster !== cluster) {
      throw invalidArgument(
        `the name of the cluster cannot be written into ${configFile}: nothing was changed`,
      )
    }
    const modeChangeMessages = grantAccess(dirname(keyFile), owner)
    draft.commit()
    return [`Wrote ${keyFile} and ${configFile}.`, ...modeChangeMessages, ...backupMessages]
  } catch (cause) {
    draft.restore()
    if (cause instanceof LampfieldError || cause instanceof CommandError) throw cause
    const { code, message } = cause as NodeJS.ErrnoException
    const remedy = code === 'EACCES' || code === 'EPERM' ? ': run this command as root' : ''
    throw new CommandError(`${dirname(keyFile)} cannot be written (${message})${remedy}`, { cause })
  }
}

/** Replaces a default key, for the current user or `owner`. Returns what was changed, as messages. */
export function writeDefaultKeys(
  keyFile: string,
  keys: readonly Uint8Array[],
  owner = { uid: -1, gid: -1 },
): string[] {
  const draft = new Draft()
  const backupMessages = draftKeyFile(draft, keyFile, keys, owner)
  if (draft.blockers.length > 0) {
    throw new CommandError([...draft.blockers, 'Nothing was changed.'].join('\n'))
  }

  try {
    draft.apply()
    draft.commit()
  } catch (cause) {
    draft.restore()
    throw new CommandError(`${keyFile} cannot be written (${messageOf(cause)})`, { cause })
  }
  return [`Wrote ${keyFile}.`, ...backupMessages]
}

/** Adds a key file to the draft. Returns a message that names the backup of a different key. */
function draftKeyFile(
  draft: Draft,
  keyFile: string,
  keys: readonly Uint8Array[],
  { uid, gid }: Pick<FilePermissions, 'uid' | 'gid'>,
): string[] {
  const backupSuffix = hasOtherKeys(keyFile, keys) ? `.${Date.now()}.old` : undefined
  draft.write(keyFile, formatKeyFile(keys), 'copy the cluster key from another server', {
    secretPermissions: { uid, gid, mode: 0o600 },
    backupSuffix,
  })
  if (backupSuffix === undefined) return []
  return [`The previous key is in ${realpathSync(keyFile)}${backupSuffix}.`]
}

/**
 * Makes a directory traversable for the user that runs the node, so that the node can read the
 * cluster key inside. Adds execute (x) permission for the group if that is enough, and otherwise
 * for other users. Returns a message if the mode was changed.
 */
function grantAccess(directory: string, user: Pick<FilePermissions, 'uid' | 'gid'>): string[] {
  const { uid, gid, mode } = statSync(directory)
  if (user.uid <= 0 || user.uid === uid) return []

  const supplementaryGroups =
    spawnSync('id', ['-G', String(user.uid)], { encoding: 'utf8' }).stdout.match(/\d+/g) ?? []
  const searchBit = [user.gid, ...supplementaryGroups.map(Number)].includes(gid) ? 0o010 : 0o001
  if ((mode & searchBit) !== 0) return []

  addDirectoryModeBits(directory, searchBit)
  const [before, after] = [mode, mode | searchBit].map((fullMode) => (fullMode & 0o777).toString(8))
  return [
    `Changed the mode of ${directory} from ${before} to ${after}, so that the user that runs the node can read the key.`,
  ]
}

function withInvitation(before: string, { cluster, peers, latest }: Invitation): string {
  const peerValues = findEntries(before, 'general')
    .filter(({ key }) => key === 'peer')
    .map(({ value }) => value)
  const knownPeers = peerValues.flatMap((value) => value.split(/[\s,]+/))
  let text = withSetting(before, 'general', 'peer', [
    ...peerValues,
    ...peers.filter((peer) => !knownPeers.includes(peer)),
  ])
  text = withSetting(
    withSetting(text, 'general', 'key_file', [keyFileName]),
    'general',
    'cluster',
    [cluster],
  )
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
