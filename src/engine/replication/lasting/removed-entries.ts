/**
 * Notices the deletions of nodes on which a key is not lasting, as while an update makes a channel
 * lasting. Such a node writes entries without dots, and deletes one by removing it from its feed.
 */
import type { WrittenEntry } from '../../model/crdt/version.ts'
import type { Feed } from '../../feed/feed.ts'
import { channelKeyIdOf, type ChannelKey } from '../../feed/segment.ts'

export interface Removal {
  readonly feed: Feed
  readonly key: ChannelKey
  /** The removed entry's timestamp. The register can already have a later write of the same node. */
  readonly time: number
}

export class RemovedEntries {
  /** The timestamps of the entries without dots, by feed and key. */
  readonly #times = new WeakMap<Feed, Map<string, number>>()
  readonly #removals: Removal[] = []

  /** Call this whenever a lasting key changes in another node's feed. */
  onEntry(feed: Feed, key: ChannelKey, entry: WrittenEntry | undefined): void {
    if (entry?.metadata !== undefined) return

    const times = this.#times.getOrInsertComputed(feed, () => new Map())
    const id = channelKeyIdOf(key)
    if (entry !== undefined) {
      times.set(id, entry.time)
      return
    }

    const time = times.get(id)
    if (time !== undefined) this.#removals.push({ feed, key, time })
    times.delete(id)
  }

  /** Leaves out a key that was set again, because its new entry can have the same timestamp. */
  drain(): Removal[] {
    return this.#removals
      .splice(0)
      .filter(({ feed, key }) => feed.get(key.channel, key.key) === undefined)
  }
}
