/**
 * Lets a stopping node confirm the writes that it has saved, because their authors can no longer ask
 * for that in a sync. Its goodbye has the root checksum of each channel whose lasting values it
 * persists. A node with the same checksums knows that none of its own writes will be lost.
 */
import { isPersistent } from '../../model/channel.ts'
import type { ClusterState } from '../../model/cluster-state.ts'
import type { RootChecksum } from '../../feed/messages.ts'
import type { LastingValues } from './lasting-values.ts'

export interface SavedChecksumsDependencies {
  readonly lasting: Pick<LastingValues, 'registers'>
  readonly states: ReadonlyMap<string, ClusterState>
}

/** Leaves out a channel that this node only relays, or of which it does not persist every key. */
export function listSavedChecksums(deps: SavedChecksumsDependencies): RootChecksum[] {
  return listOpenChannels(deps)
    .filter(({ channel, merkleTree }) => {
      if (typeof channel.persistent !== 'function') return channel.persistent === true
      return merkleTree.entries().every(([key]) => isPersistent(channel, key))
    })
    .map(({ channel, merkleTree }) => ({ channel: channel.name, sum: merkleTree.rootChecksum }))
}

/** Whether another node has saved the same lasting values as this node has in its channels. */
export function isEverythingSaved(
  deps: SavedChecksumsDependencies,
  saved: readonly RootChecksum[],
): boolean {
  return listOpenChannels(deps).every(({ channel, merkleTree }) =>
    saved.some((each) => each.channel === channel.name && each.sum === merkleTree.rootChecksum),
  )
}

/** Returns the channels that this node has opened, and in which something lasting was written. */
function listOpenChannels({ lasting, states }: SavedChecksumsDependencies) {
  return [...states.values()].flatMap(({ channel }) => {
    const merkleTree = lasting.registers.get(channel.name)?.merkleTree
    return merkleTree === undefined || merkleTree.rootChecksum === 0 ? [] : { channel, merkleTree }
  })
}
