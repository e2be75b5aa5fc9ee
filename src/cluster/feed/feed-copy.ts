/**
 * This node's copy of the feed of another node.
 *
 * A feed has one order, unless a snapshot of its machine forks it:
 *
 * 1. A snapshot of A is taken, with its memory, when its feed has 10 updates.
 * 2. A publishes updates 11 and 12, and this node applies them.
 * 3. A is restored, and publishes another update 11 and 12 with the same key.
 * 4. The hash in A's next head does not match, so the copy is corrupt and is fetched whole.
 * 5. C still has the fork of step 2, and offers it. Its heartbeat is too old, so it is refused.
 */
import { Feed } from './feed.ts'
import type { Head, Message, SignedHead } from './messages.ts'
import { maxBacklog } from './outbox.ts'
import { extendHashChain, emptyHash, channelKeyIdOf, Segment, type ChannelKey } from './segment.ts'

/** How a message arrived. */
export type DeliveryPath = 'gossip' | 'sync'

/** What has become of a message. It is skipped if it is old, or does not follow on from the copy. */
export type ApplyResult = 'applied' | 'skipped' | 'wrong-hash' | 'malformed'

/** Work in steps. A step can have changed the entries of some keys. */
type Steps<Result> = Generator<readonly ChannelKey[] | void, Result>

/** How far the author says that its feed has grown. */
type Announcement = Pick<Head, 'heartbeat' | 'length' | 'hash'>

type CopyState =
  | { readonly kind: 'sound' }
  /** The copy is being extended to this length, and takes no other message meanwhile. */
  | { readonly kind: 'receiving'; readonly length: number }
  /**
   * The copy differs from a signed head, and must be fetched again. Either of the two can be from
   * before the author's return to a snapshot. So the new copy must have at least the heartbeat that
   * the author had announced by then.
   */
  | { readonly kind: 'corrupt'; readonly minHeartbeat: number }

const soundState: CopyState = { kind: 'sound' }

/** The segments of a feed while updates are added to them. */
interface Segments {
  readonly oldSegment: Segment | undefined
  readonly currentSegment: Segment
}

export class FeedCopy extends Feed {
  entryCount = 0
  /** Invariant: an ignored copy has no head and no updates, and is not active. */
  isIgnored = false
  /** From the newest head that was evidence of its author's life. */
  announced: Announcement = { heartbeat: 0, length: 0, hash: emptyHash }
  /**
   * The newest heartbeat in the copies that others passed on. A machine that was restored from a
   * snapshot must continue after it.
   */
  newestRelayedHeartbeat = 0
  /**
   * Invariant: a sound copy has exactly the updates that `head` covers, and none without a head.
   *
   * Invariant: it is `receiving` only during a call of `receive`.
   */
  #state: CopyState = soundState

  override get length(): number {
    if (this.#state.kind === 'receiving') return this.#state.length
    return this.#state.kind === 'corrupt' ? 0 : super.length
  }

  get isReceiving(): boolean {
    return this.#state.kind === 'receiving'
  }

  get isComplete(): boolean {
    const { head, announced, length } = this
    if (this.isReceiving || length < announced.length) return false
    if (head === undefined || head.heartbeat >= announced.heartbeat) return true

    // A machine that was restored from a snapshot publishes other updates under the same numbers.
    return length === announced.length && Buffer.compare(head.hash, announced.hash) === 0
  }

  recordAnnouncement({ heartbeat, length, hash, entries }: Head): void {
    this.announced = { heartbeat, length, hash }
    this.entryCount = entries
  }

  /** An empty copy that takes its place while its author has too many entries. */
  toIgnored(): FeedCopy {
    const ignoredCopy = new FeedCopy(this.peer)
    ignoredCopy.isIgnored = true
    ignoredCopy.entryCount = this.entryCount
    ignoredCopy.announced = this.announced
    ignoredCopy.newestRelayedHeartbeat = this.newestRelayedHeartbeat
    return ignoredCopy
  }

  /**
   * Extends the copy if the updates follow on from it, and together have the hash in the head. It
   * pauses between short steps, because a message can contain a whole feed. It yields each key when
   * it has a new value, in order.
   */
  *receive({ first, updates, ...head }: Message, via: DeliveryPath): Steps<ApplyResult> {
    const state = this.#state
    if (head.heartbeat <= (this.head?.heartbeat ?? 0)) return 'skipped'
    if (state.kind === 'corrupt' && head.heartbeat < state.minHeartbeat) return 'skipped'

    const isWholeFeed = first === head.oldStart
    const isReplaced =
      isWholeFeed && (state.kind === 'corrupt' || this.currentSegment.length < first)
    // A whole feed can have entries that lost long ago, and only a sync brings their winners.
    if (isReplaced && via === 'gossip') return 'skipped'

    const base: Segments = isReplaced
      ? { oldSegment: undefined, currentSegment: new Segment(first) }
      : { oldSegment: this.oldSegment, currentSegment: this.currentSegment }
    if (base.currentSegment.length < first) return 'skipped'

    const newUpdates = updates.slice(base.currentSegment.length - first)
    const isBacklog = via === 'sync' && newUpdates.length > maxBacklog
    let isApplied = false
    this.#state = { kind: 'receiving', length: head.length }
    try {
      if (!(yield* matchesHash(head, base, newUpdates))) return 'wrong-hash'
      if (isReplaced) {
        isApplied = yield* this.#replaceSegments(head, base.currentSegment, newUpdates)
      } else isApplied = yield* this.#appendUpdates(head, newUpdates, { isBacklog })
      return isApplied ? 'applied' : 'malformed'
    } finally {
      this.#state = isApplied
        ? soundState
        : { kind: 'corrupt', minHeartbeat: this.announced.heartbeat }
    }
  }

  /** Do not call it while a call of `receive` is paused. */
  override *invariantViolations(): Generator<string> {
    yield* super.invariantViolations()

    const { head, currentSegment } = this
    if (this.isReceiving) yield 'the copy is still receiving a message'
    if (this.isIgnored && (head !== undefined || this.isActive)) yield 'an ignored copy is in use'
    if (this.#state.kind !== 'sound') return

    if (head === undefined && currentSegment.length > 0) yield 'the copy has updates, and no head'
    if (head !== undefined && !this.matchesHead(head)) yield 'the head does not match the segments'
  }

  /**
   * Of a backlog, only the last value of each key is yielded. Returns false when an update is
   * malformed. Only a faulty node signs such a one.
   */
  *#appendUpdates(
    head: SignedHead,
    newUpdates: readonly Uint8Array[],
    { isBacklog }: { readonly isBacklog: boolean },
  ): Steps<boolean> {
    // The hash can cover nothing of this copy. If the author's machine was restored from a
    // snapshot, it then neither copies nor withdraws these keys.
    const unverifiedKeys = head.oldStart >= this.currentSegment.length ? [...this.keys()] : []

    const backlog = new Map<string, ChannelKey>()
    for (const update of newUpdates) {
      const changedKeys = this.#applyUpdate(head, update)
      if (changedKeys === undefined) return false

      if (isBacklog) for (const key of changedKeys) backlog.set(channelKeyIdOf(key), key)
      yield isBacklog ? [] : changedKeys
    }
    if (!isCompacting(head)) this.oldSegment = undefined
    this.head = head

    for (const key of backlog.values()) yield [key]
    for (const key of unverifiedKeys) {
      if (key !== undefined && this.jsonOf(key.channel, key.key) === undefined) yield [key]
    }
    return true
  }

  /** Returns the keys that an update has changed, or undefined if it is malformed. */
  #applyUpdate(head: Head, update: Uint8Array): readonly ChannelKey[] | undefined {
    if (isSegmentBoundary(head, this.currentSegment)) {
      this.oldSegment = this.currentSegment
      this.currentSegment = new Segment(this.oldSegment.length)
    }

    const { oldSegment, currentSegment } = this
    const applied = currentSegment.apply(update)
    if (applied === undefined || oldSegment === undefined || !applied.areKeysNew) {
      return applied?.keys
    }

    // The author copies entries during a compaction, which changes nothing. A key that returns to
    // its old text does, and is not new in the segment then.
    return applied.keys.filter(
      ({ channel, key }) => oldSegment.jsonOf(channel, key) !== currentSegment.jsonOf(channel, key),
    )
  }

  /** Builds a new copy, and shows it when it is complete. Otherwise its keys would flicker. */
  *#replaceSegments(
    head: SignedHead,
    emptySegment: Segment,
    newUpdates: readonly Uint8Array[],
  ): Steps<boolean> {
    const previousEntries = new Map<
      string,
      { readonly key: ChannelKey; readonly json: string | undefined }
    >()
    for (const key of this.keys()) {
      if (key !== undefined) {
        previousEntries.set(channelKeyIdOf(key), { key, json: this.jsonOf(key.channel, key.key) })
      }
      yield
    }

    let oldSegment: Segment | undefined
    let currentSegment = emptySegment
    for (const update of newUpdates) {
      if (isSegmentBoundary(head, currentSegment)) {
        oldSegment = currentSegment
        currentSegment = new Segment(oldSegment.length)
      }
      if (currentSegment.apply(update) === undefined) return false
      yield
    }

    this.head = head
    this.oldSegment = isCompacting(head) ? oldSegment : undefined
    this.currentSegment = currentSegment

    for (const key of this.keys()) {
      if (key === undefined) {
        yield
        continue
      }
      const isUnchanged =
        previousEntries.get(channelKeyIdOf(key))?.json === this.jsonOf(key.channel, key.key)
      previousEntries.delete(channelKeyIdOf(key))
      yield isUnchanged ? [] : [key]
    }
    for (const { key } of previousEntries.values()) yield [key]
    return true
  }
}

const isCompacting = (head: Head): boolean => head.start !== head.oldStart

/** Whether the author began a new segment after this one. */
const isSegmentBoundary = (
  head: Head,
  { start, length }: { start: number; length: number },
): boolean => start < length && (length === head.start || length === head.oldStart)

/** Checks all updates before the first one is applied, so that a forged update is never applied. */
function* matchesHash(
  head: Head,
  { oldSegment, currentSegment }: Segments,
  newUpdates: readonly Uint8Array[],
): Generator<void, boolean> {
  let oldHash = oldSegment?.hash ?? emptyHash
  let { hash, start, length } = currentSegment
  for (const update of newUpdates) {
    if (isSegmentBoundary(head, { start, length })) {
      oldHash = hash
      hash = emptyHash
      start = length
    }
    hash = extendHashChain(hash, update)
    length += 1
    yield
  }

  const combinedHash = extendHashChain(isCompacting(head) ? oldHash : emptyHash, hash)
  return length === head.length && Buffer.compare(combinedHash, head.hash) === 0
}
