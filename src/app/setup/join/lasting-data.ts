/**
 * Decides what happens to the lasting values of a server that joins another cluster. If they are
 * merged, the latest write of each key wins, so a former test server can overwrite and delete values
 * on every server. Only the administrator knows whether that is wanted.
 */
import { rmSync, writeFileSync } from 'node:fs'
import { findRefusedMove, mergeRequestFileOf } from '../../../engine/storage/move.ts'
import {
  readStoredRecords,
  readStoredWrites,
  storeDirectoriesIn,
  type StoredWrite,
} from '../../../engine/storage/offline.ts'
import { createGlobMatcher } from '../../../engine/model/name.ts'
import { CommandError } from '../../user-io/command-error.ts'
import { formatCount, withPrompt, type Terminal } from '../../user-io/terminal.ts'
import type { Invitation } from './invitation.ts'

const maxKeysShown = 3

/**
 * Describes the shared values, switches and deletions in a node's store. Returns undefined if there
 * are none. `switches` has the patterns of the `latest` setting.
 */
export async function describeLastingData(
  dataDirectory: string,
  switches: readonly string[],
): Promise<string | undefined> {
  const writes = await readStoredWrites(dataDirectory)
  if (writes === undefined) return 'a store that cannot be read now'

  const isSwitch = createGlobMatcher(...switches)
  const canOverwrite = ({ channel, key, value, time }: StoredWrite): boolean => {
    // Even the initial value of a switch can win the tie against the cluster's initial value.
    if (channel === 'device_state') return isSwitch(key)
    // Any other initial value comes from Asterisk, which would only report it again.
    if (time === 0) return false
    // A message count describes a mailbox that this server really has.
    return channel !== 'mwi' || value === null
  }
  const keys = [...new Set(writes.filter(canOverwrite).map(({ key }) => key))]
  if (keys.length === 0) return undefined

  const examples = [...keys.slice(0, maxKeysShown), ...(keys.length > maxKeysShown ? ['…'] : [])]
  return `its own values or deletions for ${formatCount(keys.length, 'key')} (${examples.join(', ')})`
}

/** Whether the node would refuse to start with the invitation's key and name. */
export async function wouldRefuseMove(
  dataDirectory: string,
  { cluster, keys }: Invitation,
): Promise<boolean> {
  const records = await readStoredRecords(dataDirectory)
  return (
    records !== undefined &&
    findRefusedMove(records, { cluster, keys, dataDirectory }) !== undefined
  )
}

/** Asks whether to set the data aside or to merge it. Throws if there is no answer. */
export async function askAboutData(
  { stdin, stderr }: Terminal,
  { data, cluster }: { readonly data: string; readonly cluster: string },
): Promise<'set-aside' | 'merge'> {
  const risk =
    `This server has ${data}. If it brings this data to the cluster "${cluster}", ` +
    'it can overwrite or delete values on every server.'
  const refusal =
    'Nothing was changed. Add --set-aside to join without this data, or --merge to bring it along.'
  if (stdin.isTTY !== true) throw new CommandError(`${risk}\n${refusal}`)

  stderr.write(`${risk}\n`)
  return withPrompt(stdin, stderr, async (ask) => {
    if ((await ask('Set this data aside, and join without it?')) === 'yes') return 'set-aside'
    if ((await ask('Merge it into the cluster?')) === 'yes') return 'merge'
    throw new CommandError(refusal)
  })
}

/**
 * Lets the node's values keep their timestamps when it starts with the invitation's key and name.
 * Without this request, the values of a lone server would yield to those of the cluster, and any
 * other server would refuse to start.
 */
export function requestMerge(dataDirectory: string, { cluster, keys }: Invitation): void {
  if (storeDirectoriesIn(dataDirectory).length === 0) return

  const file = mergeRequestFileOf(dataDirectory, cluster, keys[0]!)
  // Root writes into a directory of the node's user here, so it must not follow a symbolic link.
  rmSync(file, { force: true })
  writeFileSync(file, '', { flag: 'wx', flush: true })
}
