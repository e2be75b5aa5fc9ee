/**
 * The base class of a feed, which is the CRDT that nodes replicate. Only the author can extend the
 * feed, because it signs the head. The author holds an `OwnFeed`, and other nodes hold a
 * `FeedCopy`, which they can relay.
 *
 * A feed consists of one segment, or of two during a compaction. The author copies the live entries
 * from the old segment to the new one in small steps, and then drops the old segment. Memory use is
 * therefore proportional to the number of live entries, and no step blocks for long.
 */
import type { Publisher } from '../model/cluster-state.ts'
import type { EntityId } from '../model/entity-id.ts'
import type { WrittenEntry } from '../model/crdt/version.ts'
import { parseEntry } from './entry.ts'
import type { Head, Message, SignedHead } from './messages.ts'
import { extendHashChain, emptyHash, Segment, type ChannelKey } from './segment.ts'

/** The reserved key under which a node publishes its description. `$node` is not a real channel. */
export const descriptionKey: ChannelKey = { channel: '$node', key: 'description' }

/** Approximate size of each message when a long feed is split up for a sync response. */
const targetPartBytes = 128 * 1024

export abstract class Feed implements Publisher {
  /** Only `Replica` changes this flag. */
  isActive = false
  /** The author's entity ID. Empty until this node has received the author's description. */
  entity: EntityId = ''
  /**
   * The newest head.
   *
   * Invariant: the head matches the stored updates, or other nodes would reject a relayed copy. The
   * exceptions are a copy that is corrupt or in the middle of applying a message, and the local
   * feed between `continueAfter` and the next commit.
   */
  head: SignedHead | undefined
  /**
   * An array that contains only this feed. For each key, the cluster state stores a list of the
   * feeds that publish it. Most keys have just one publisher, so sharing this array saves an
   * allocation per key.
   */
  readonly asSingletonList: readonly [Feed] = [this]
  protected currentSegment = new Segment(0)
  /**
   * The previous segment, which exists only during a compaction.
   *
   * Invariant: `oldSegment` ends where `currentSegment` starts, so the updates have no gap.
   */
  protected oldSegment: Segment | undefined

  constructor(readonly peer: string) {}

  /** The number of entries that the feed's author publishes, not counting tombstones. */
  abstract get entryCount(): number

  /** Whether this node has all updates that the author is known to have published. */
  abstract get isComplete(): boolean

  /**
   * Whether this node discards the entries of this feed, because storing them would exceed this
   * node's entry limit.
   */
  abstract get isIgnored(): boolean

  /** The number of updates appended to the feed so far, including those dropped by compaction. */
  get length(): number {
    return this.currentSegment.length
  }

  get(channel: string, key: string): WrittenEntry | undefined {
    return this.getCommitted(channel, key)
  }

  /**
   * Yields every key in the feed. During a compaction, a key can be in both the old and the current
   * segment. The duplicate is yielded as undefined rather than skipped, so that the caller can
   * pause even during a long run of duplicates.
   *
   * The old segment comes first, so that a key that is copied during a pause is not missed.
   */
  *keys(): Generator<ChannelKey | undefined> {
    const { oldSegment, currentSegment } = this
    for (const key of oldSegment?.keys() ?? []) {
      const isCopied = currentSegment.jsonOf(key.channel, key.key) !== undefined
      yield isCopied ? undefined : key
    }
    yield* currentSegment.keys()
  }

  /**
   * Yields the updates after the first `length`, split into messages of limited size, for a node
   * that lacks them. Each message carries the same head, whose hash covers the whole feed, so the
   * receiver can verify the updates only after the last message.
   */
  *messagesSince(length: number): Generator<Message> {
    const { head } = this
    if (head === undefined) return

    let first = Math.max(length, head.oldStart)
    let updates: Uint8Array[] = []
    let bytes = 0
    for (const update of this.#updatesBetween(first, head.length)) {
      if (bytes > targetPartBytes) {
        yield { ...head, first, updates }
        first += updates.length
        updates = []
        bytes = 0
      }
      updates.push(update)
      bytes += update.length
    }
    yield { ...head, first, updates }
  }

  /**
   * Returns the keys of a channel that were written after the first `length` updates, as far as
   * those writes are still stored. A key can appear more than once.
   */
  keysSince(length: number, channel: string): string[] {
    const oldSegmentKeys = this.oldSegment?.keysSince(length, channel) ?? []
    return oldSegmentKeys.concat(this.currentSegment.keysSince(length, channel))
  }

  /**
   * Returns a key's committed entry, which is the one that other nodes receive. On this node's own
   * feed, `get` returns uncommitted changes too.
   */
  getCommitted(channel: string, key: string): WrittenEntry | undefined {
    return parseEntry(this.jsonOf(channel, key))
  }

  /** Describes each violated invariant. Only tests call this. */
  *invariantViolations(): Generator<string> {
    const { oldSegment, currentSegment } = this
    if (oldSegment !== undefined && oldSegment.length !== currentSegment.start) {
      yield `the old segment ends at ${oldSegment.length}, and the current one starts at ${currentSegment.start}`
    }
  }

  /** Returns whether a head's length, segment boundaries and hash match the stored updates. */
  protected matchesHead(head: Head): boolean {
    const { oldSegment, currentSegment } = this
    return (
      head.length === currentSegment.length &&
      head.start === currentSegment.start &&
      head.oldStart === (oldSegment ?? currentSegment).start &&
      Buffer.compare(
        head.hash,
        extendHashChain(oldSegment?.hash ?? emptyHash, currentSegment.hash),
      ) === 0
    )
  }

  protected jsonOf(channel: string, key: string): string | undefined {
    return this.currentSegment.jsonOf(channel, key) ?? this.oldSegment?.jsonOf(channel, key)
  }

  *#updatesBetween(first: number, end: number): Generator<Uint8Array> {
    const segments =
      this.oldSegment === undefined ? [this.currentSegment] : [this.oldSegment, this.currentSegment]
    let next = first
    for (const segment of segments) {
      for (const update of segment.updates(next)) {
        if (next === end) return
        yield update
        next += 1
      }
    }
  }
}
