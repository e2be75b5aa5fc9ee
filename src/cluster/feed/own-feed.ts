/** The feed of this node: it commits changes, compacts itself, and signs its heads. */
import type { WrittenEntry } from '../../model/crdt/version.ts'
import type { Identity } from '../network/identity.ts'
import { toEntryTuple, parseEntry } from './entry.ts'
import { descriptionKey, Feed } from './feed.ts'
import { Head, type Message } from './messages.ts'
import { CommitBudget, Outbox } from './outbox.ts'
import {
  extendHashChain,
  emptyHash,
  Segment,
  withdrawnMarker,
  type KeyChange,
  type ChannelKey,
} from './segment.ts'

/** What a head tells beside the state of the feed. */
export type LivenessFields = Pick<Head, 'nextMs' | 'connections' | 'suspects' | 'goodbye'>

/**
 * A commit writes this many changes at most, and stops after this many characters. The next commit
 * writes the others, so that no step takes long and no update is large. A value has up to 4096
 * characters, which take up to 12 kB.
 */
export const commitLimits = { changes: 2000, characters: 64 * 1024 }

/** How many entries a commit copies at least during a compaction, with and without changes. */
const copiesPerCommit = { busy: 32, idle: 1000 }

/** The head of a node that has not joined yet. */
const notJoinedLiveness: LivenessFields = {
  nextMs: 0,
  connections: 0,
  suspects: [],
  goodbye: undefined,
}

export class OwnFeed extends Feed {
  readonly isComplete = true
  readonly isIgnored = false
  /** Invariant: it is the sum of `#entryCounts`. Other nodes apply their limit of entries to it. */
  entryCount = 0
  /**
   * The heartbeat after which it continued when its machine was restored from a snapshot.
   *
   * Invariant: the heartbeat of `head` is not lower, or other nodes would skip the next message.
   */
  continuedAfterHeartbeat = 0
  /**
   * Invariant: for each channel, it is the number of keys that have a value, committed or not.
   * Tombstones and the description are not counted.
   */
  readonly #entryCounts = new Map<string, number>()
  readonly #outbox = new Outbox()
  /**
   * The keys that still have to be copied from the old segment.
   *
   * Invariant: it is defined exactly while `old` is. Without it a compaction would never end, and
   * after a compaction it would keep the old segment in memory.
   */
  #uncopiedKeys: Iterator<ChannelKey> | undefined

  constructor(readonly identity: Identity) {
    super(identity.peerId)
  }

  /** How many changes wait for a commit. */
  get pendingChangeCount(): number {
    return this.#outbox.size
  }

  get hasChanges(): boolean {
    return this.#outbox.size > 0
  }

  entryCountOf(channel: string): number {
    return this.#entryCounts.get(channel) ?? 0
  }

  hasValue(channel: string, key: string): boolean {
    return isLiveValue(this.#newestJsonOf(channel, key) ?? withdrawnMarker)
  }

  override get(channel: string, key: string): WrittenEntry | undefined {
    return parseEntry(this.#newestJsonOf(channel, key))
  }

  override *keys(): Generator<ChannelKey | undefined> {
    yield* this.#outbox.keys()
    for (const key of super.keys()) {
      const isPending = key !== undefined && this.#outbox.jsonOf(key.channel, key.key) !== undefined
      yield isPending ? undefined : key
    }
  }

  /** Sets an entry, or withdraws it. Other nodes see that after the next commit. */
  set(channel: string, key: string, entry: WrittenEntry | undefined): void {
    const json = entry === undefined ? withdrawnMarker : JSON.stringify(toEntryTuple(entry))
    const hadEntry = this.hasValue(channel, key)
    const hasEntry = isLiveValue(json)
    if (hasEntry !== hadEntry && channel !== descriptionKey.channel) {
      const countDelta = hasEntry ? 1 : -1
      this.#entryCounts.set(channel, this.entryCountOf(channel) + countDelta)
      this.entryCount += countDelta
    }

    // Other nodes announce a member as soon as they read its first description, so that one must
    // contain everything that the application has set before the start.
    const isFirstDescription = channel === descriptionKey.channel && this.length === 0
    if (isFirstDescription) this.#outbox.replace(channel, key, json)
    else this.#outbox.add(channel, key, json)
  }

  /** Writes waiting changes, and returns the message that publishes them. */
  commit(liveness: LivenessFields = notJoinedLiveness): Message {
    const first = this.length
    const transactions = this.#outbox.takeTransactions(new CommitBudget(commitLimits))
    const isCompactionDue = this.oldSegment === undefined && this.currentSegment.needsCompaction
    if (transactions.length > 0 && isCompactionDue) this.#beginCompaction()

    const updates = transactions.map((changes) => this.currentSegment.write(changes))

    const writtenCount = transactions.reduce((count, changes) => count + changes.length, 0)
    const copyCount =
      writtenCount === 0 ? copiesPerCommit.idle : copiesPerCommit.busy + writtenCount
    const copies = this.#takeEntriesToCopy(copyCount)
    if (copies.length > 0) updates.push(this.currentSegment.write(copies))

    return { ...this.signHead(liveness), first, updates }
  }

  /** Returns a heartbeat. Each head is signed, so that any copy can be passed on at any time. */
  signHead({ nextMs, connections, suspects, goodbye }: LivenessFields): Message {
    const { start, length } = this.currentSegment
    const head: Head = {
      peer: this.peer,
      heartbeat: (this.head?.heartbeat ?? 0) + 1,
      nextMs,
      entries: this.entryCount,
      length,
      start,
      oldStart: this.oldSegment?.start ?? start,
      hash: extendHashChain(this.oldSegment?.hash ?? emptyHash, this.currentSegment.hash),
      connections,
      suspects,
      goodbye,
    }
    const signature = this.identity.sign(Head.encode(head))

    // Node.js 20 is slow to add fields after a spread.
    this.head = { signature, ...head }
    return { first: length, updates: [], ...this.head }
  }

  /**
   * Other nodes have a newer state of this feed: the machine was restored from a snapshot. The feed
   * continues after theirs, with all entries in a new segment, which replaces what they have.
   */
  continueAfter(heartbeat: number, length: number): void {
    this.continuedAfterHeartbeat = heartbeat
    if (this.head !== undefined) {
      this.head = { ...this.head, heartbeat: Math.max(this.head.heartbeat, heartbeat) }
    }
    if (length <= this.length) return

    const keys = [...super.keys()].filter((key) => key !== undefined)
    const entries = keys.map((key) => ({
      ...key,
      json: this.jsonOf(key.channel, key.key) ?? withdrawnMarker,
    }))
    this.#dropOldSegment()
    this.currentSegment = new Segment(length + 1)
    for (let first = 0; first < entries.length; first += copiesPerCommit.busy) {
      this.currentSegment.write(entries.slice(first, first + copiesPerCommit.busy))
    }
  }

  override *invariantViolations(): Generator<string> {
    yield* super.invariantViolations()

    const { head } = this
    const hasContinued =
      this.continuedAfterHeartbeat > 0 && (head?.length ?? 0) < this.currentSegment.start
    if (head !== undefined && !hasContinued && !this.matchesHead(head)) {
      yield 'the head does not match the segments'
    }
    if (head !== undefined && head.heartbeat < this.continuedAfterHeartbeat) {
      yield `the heartbeat is ${head.heartbeat}, and others have seen ${this.continuedAfterHeartbeat}`
    }
    if ((this.oldSegment === undefined) !== (this.#uncopiedKeys === undefined)) {
      yield 'only one of the old segment and the iterator of its keys exists'
    }

    const entries = [...this.keys()]
      .filter((key) => key !== undefined)
      .filter(
        ({ channel, key }) => channel !== descriptionKey.channel && this.hasValue(channel, key),
      )
    if (this.entryCount !== entries.length) {
      yield `the entry count is ${this.entryCount} for ${entries.length} entries`
    }
    for (const [channel, count] of this.#entryCounts) {
      const actual = entries.filter((entry) => entry.channel === channel).length
      if (count !== actual) yield `the entry count of ${channel} is ${count} for ${actual} entries`
    }
  }

  #newestJsonOf(channel: string, key: string): string | undefined {
    return this.#outbox.jsonOf(channel, key) ?? this.jsonOf(channel, key)
  }

  #beginCompaction(): void {
    this.oldSegment = this.currentSegment
    this.currentSegment = this.oldSegment.createNext()
    this.#uncopiedKeys = this.oldSegment.keys()
  }

  #dropOldSegment(): void {
    this.oldSegment = undefined
    // A generator keeps its object in memory, also after its last value.
    this.#uncopiedKeys = undefined
  }

  /** Takes up to `count` entries out of the old segment, and drops it after the last one. */
  #takeEntriesToCopy(count: number): KeyChange[] {
    const { oldSegment } = this
    const uncopiedKeys = this.#uncopiedKeys
    if (oldSegment === undefined || uncopiedKeys === undefined) return []

    const copies: KeyChange[] = []
    const budget = new CommitBudget({ ...commitLimits, changes: count })
    while (budget.hasRemaining) {
      const next = uncopiedKeys.next()
      if (next.done === true) {
        this.#dropOldSegment()
        break
      }

      const { channel, key } = next.value
      const copy = { channel, key, json: oldSegment.jsonOf(channel, key) ?? withdrawnMarker }
      budget.spend(copy)
      if (this.currentSegment.jsonOf(channel, key) === undefined) copies.push(copy)
    }
    return copies
  }
}

/** A tombstone does not count against the limit of entries, since deleting must never exceed it. */
function isLiveValue(json: string): boolean {
  // After the value null, the only string in an own entry is the writer of its stamp.
  const isTombstone = json.startsWith('[null,') && json.includes('"')
  return json !== withdrawnMarker && !isTombstone
}
