/** The feed of this node: it commits changes, compacts itself, and signs its heads. */
import type { Written } from '../../model/crdt/version.ts'
import type { Identity } from '../network/identity.ts'
import { entryTupleOf, parseEntry } from './entry.ts'
import { descriptionKey, Feed } from './feed.ts'
import { Head, type Message } from './messages.ts'
import { Budget, Outbox } from './outbox.ts'
import { chain, emptyHash, Segment, withdrawn, type Change, type Key } from './segment.ts'

/** What a head tells beside the state of the feed. */
export type Presence = Pick<Head, 'nextMs' | 'connections' | 'suspects' | 'goodbye'>

/**
 * A commit writes this many changes at most, and stops after this many characters. The next commit
 * writes the others, so that no step takes long and no update is large. A value has up to 4096
 * characters, which take up to 12 kB.
 */
export const commitMax = { changes: 2000, characters: 64 * 1024 }

/** How many entries a commit copies at least during a compaction, with and without changes. */
const copiesPerCommit = { busy: 32, idle: 1000 }

/** The head of a node that has not joined yet. */
const absent: Presence = { nextMs: 0, connections: 0, suspects: [], goodbye: undefined }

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
  continuedAfter = 0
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
  #uncopied: Iterator<Key> | undefined

  constructor(readonly identity: Identity) {
    super(identity.peerId)
  }

  /** How many changes wait for a commit. */
  get waitingCount(): number {
    return this.#outbox.size
  }

  get hasChanges(): boolean {
    return this.#outbox.size > 0
  }

  entryCountOf(channel: string): number {
    return this.#entryCounts.get(channel) ?? 0
  }

  hasValue(channel: string, key: string): boolean {
    return isValue(this.#newestText(channel, key) ?? withdrawn)
  }

  override get(channel: string, key: string): Written | undefined {
    return parseEntry(this.#newestText(channel, key))
  }

  override *keys(): Generator<Key | undefined> {
    yield* this.#outbox.keys()
    for (const key of super.keys()) {
      const isWaiting = key !== undefined && this.#outbox.textOf(key.channel, key.key) !== undefined
      yield isWaiting ? undefined : key
    }
  }

  /** Sets an entry, or withdraws it. Other nodes see that after the next commit. */
  set(channel: string, key: string, entry: Written | undefined): void {
    const text = entry === undefined ? withdrawn : JSON.stringify(entryTupleOf(entry))
    const hadEntry = this.hasValue(channel, key)
    const hasEntry = isValue(text)
    if (hasEntry !== hadEntry && channel !== descriptionKey.channel) {
      const added = hasEntry ? 1 : -1
      this.#entryCounts.set(channel, this.entryCountOf(channel) + added)
      this.entryCount += added
    }

    // Other nodes announce a member as soon as they read its first description, so that one must
    // contain everything that the application has set before the start.
    const isFirstDescription = channel === descriptionKey.channel && this.length === 0
    if (isFirstDescription) this.#outbox.replace(channel, key, text)
    else this.#outbox.add(channel, key, text)
  }

  /** Writes waiting changes, and returns the message that publishes them. */
  commit(presence: Presence = absent): Message {
    const first = this.length
    const transactions = this.#outbox.take(new Budget(commitMax))
    const isCompactionDue = this.old === undefined && this.current.needsCompaction
    if (transactions.length > 0 && isCompactionDue) this.#beginCompaction()

    const updates = transactions.map((changes) => this.current.write(changes))

    const written = transactions.reduce((count, changes) => count + changes.length, 0)
    const copyCount = written === 0 ? copiesPerCommit.idle : copiesPerCommit.busy + written
    const copies = this.#takeCopies(copyCount)
    if (copies.length > 0) updates.push(this.current.write(copies))

    return { ...this.signHead(presence), first, updates }
  }

  /** Returns a heartbeat. Each head is signed, so that any copy can be passed on at any time. */
  signHead({ nextMs, connections, suspects, goodbye }: Presence): Message {
    const { start, length } = this.current
    const head: Head = {
      peer: this.peer,
      heartbeat: (this.head?.heartbeat ?? 0) + 1,
      nextMs,
      entries: this.entryCount,
      length,
      start,
      oldStart: this.old?.start ?? start,
      hash: chain(this.old?.hash ?? emptyHash, this.current.hash),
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
    this.continuedAfter = heartbeat
    if (this.head !== undefined) {
      this.head = { ...this.head, heartbeat: Math.max(this.head.heartbeat, heartbeat) }
    }
    if (length <= this.length) return

    const keys = [...super.keys()].filter((key) => key !== undefined)
    const entries = keys.map((key) => ({
      ...key,
      text: this.textOf(key.channel, key.key) ?? withdrawn,
    }))
    this.#dropOldSegment()
    this.current = new Segment(length + 1)
    for (let first = 0; first < entries.length; first += copiesPerCommit.busy) {
      this.current.write(entries.slice(first, first + copiesPerCommit.busy))
    }
  }

  override *invariantViolations(): Generator<string> {
    yield* super.invariantViolations()

    const { head } = this
    const hasContinued = this.continuedAfter > 0 && (head?.length ?? 0) < this.current.start
    if (head !== undefined && !hasContinued && !this.matches(head)) {
      yield 'the head does not match the segments'
    }
    if (head !== undefined && head.heartbeat < this.continuedAfter) {
      yield `the heartbeat is ${head.heartbeat}, and others have seen ${this.continuedAfter}`
    }
    if ((this.old === undefined) !== (this.#uncopied === undefined)) {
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

  #newestText(channel: string, key: string): string | undefined {
    return this.#outbox.textOf(channel, key) ?? this.textOf(channel, key)
  }

  #beginCompaction(): void {
    this.old = this.current
    this.current = this.old.next()
    this.#uncopied = this.old.keys()
  }

  #dropOldSegment(): void {
    this.old = undefined
    // A generator keeps its object in memory, also after its last value.
    this.#uncopied = undefined
  }

  /** Takes up to `count` entries out of the old segment, and drops it after the last one. */
  #takeCopies(count: number): Change[] {
    const { old } = this
    const uncopied = this.#uncopied
    if (old === undefined || uncopied === undefined) return []

    const copies: Change[] = []
    const budget = new Budget({ ...commitMax, changes: count })
    while (budget.isLeft) {
      const next = uncopied.next()
      if (next.done === true) {
        this.#dropOldSegment()
        break
      }

      const { channel, key } = next.value
      const copy = { channel, key, text: old.textOf(channel, key) ?? withdrawn }
      budget.spend(copy)
      if (this.current.textOf(channel, key) === undefined) copies.push(copy)
    }
    return copies
  }
}

/** A tombstone does not count against the limit of entries, since deleting must never exceed it. */
function isValue(text: string): boolean {
  // After the value null, the only string in an own entry is the writer of its stamp.
  const isTombstone = text.startsWith('[null,') && text.includes('"')
  return text !== withdrawn && !isTombstone
}
