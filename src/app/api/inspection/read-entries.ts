/** Reads the entries of a channel without blocking the node, however many there are. */
import type { Node } from '../../../engine/node/node.ts'
import type { EntryView } from '../../../engine/model/views.ts'
import { itemsPerTurn, pauseIfMany } from './turns.ts'

/** Collects the result of `Node.entries`, and lets other work run between batches. */
export async function collectEntries(entries: Iterable<EntryView>): Promise<EntryView[]> {
  // A lasting value that changes during a pause can come twice, from its register and from a feed.
  // Clones share an entity ID and a name, but only the entries of one are counted.
  const entriesById = new Map<string, EntryView>()
  let count = 0
  for (const entry of entries) {
    entriesById.set(`${entry.entity} ${entry.name} ${entry.counted} ${entry.key}`, entry)
    count += 1
    if (count % itemsPerTurn === 0) await pauseIfMany(count)
  }
  return [...entriesById.values()]
}

const isSubscribed = (node: Node, channel: string): boolean =>
  node.channels().some((role) => role.channel === channel && role.subscribe)

/** Returns all entries of a channel, or none if the node does not subscribe to it. */
export const readEntries = (node: Node, channel: string): Promise<EntryView[]> =>
  collectEntries(isSubscribed(node, channel) ? node.entries(channel) : [])
