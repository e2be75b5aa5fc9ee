/**
 * A segment is a part of a feed: a Yjs document with a map for each channel, and the updates that
 * created it. Only this file uses Yjs.
 */
import { hash as digest } from 'node:crypto'
import * as decoding from 'lib0/decoding'
import * as encoding from 'lib0/encoding'
import * as Y from 'yjs'
import type { Stamp } from '../../model/registers.ts'

/** A value, and the time when it was set. That of a lasting key has a stamp. */
export type Stored = readonly [value: unknown, time: number, ...Stamp]

export interface Key {
  readonly channel: string
  readonly key: string
}

export const idOf = ({ channel, key }: Key): string => `${channel}\0${key}`

/** The new JSON text of a key. */
export interface Change extends Key {
  readonly text: string
}

/** The text of a deleted key. It hides the value that an older segment can still hold. */
export const deleted = ''
/**
 * Updates are stored in blocks of at least this size, so that reading the newest ones does not
 * touch the older ones.
 */
const blockBytes = 65_536

export const emptyHash: Uint8Array = new Uint8Array(32)

/** Extends a hash chain by one update. */
export const chain = (hash: Uint8Array, update: Uint8Array): Uint8Array =>
  digest('sha256', Buffer.concat([hash, update]), 'buffer')

export class Segment {
  // Yjs would make a random ID for each document.
  readonly #document = new Y.Doc({ guid: 'segment' })
  readonly #maps = new Map<string, Y.Map<string>>()
  readonly #blocks: { readonly end: number; readonly bytes: Uint8Array }[] = []
  #newest = encoding.createEncoder()
  #count = 0
  #liveCount = 0
  #writeCount = 0
  hash: Uint8Array = emptyHash

  /** The keys that the author has written as deleted. */
  readonly deletions = new Set<string>()

  /** `start` is the number of updates in the feed before this segment. */
  constructor(
    readonly start: number,
    /** Those of the segment before. */
    readonly earlierDeletions: ReadonlySet<string> = new Set(),
  ) {}

  get length(): number {
    return this.start + this.#count
  }

  /**
   * Yjs keeps a record of each overwritten value and of each deleted key. Compaction pays when
   * these records outnumber the live entries.
   */
  get needsCompaction(): boolean {
    return this.#writeCount > 2 * this.#liveCount + 64
  }

  /**
   * The stored JSON text. It is empty for a deleted key, and undefined for one that this segment
   * does not have.
   */
  textOf(channel: string, key: string): string | undefined {
    return this.#mapOf(channel).get(key)
  }

  *keys(): Generator<Key> {
    for (const channel of this.#document.share.keys()) {
      for (const [key, text] of this.#mapOf(channel).entries())
        if (text !== deleted) yield { channel, key }
    }
  }

  /**
   * Writes all changes in one Yjs transaction and returns its update. There must be at least one
   * change.
   */
  write(changes: Iterable<Change>): Uint8Array {
    // Only the author writes, so its document can always have the same short ID.
    this.#document.clientID = 1
    let update = emptyHash
    this.#document.once('update', (bytes: Uint8Array) => (update = bytes))
    this.#document.transact(() => {
      for (const change of changes) this.#set(change)
    })
    this.#append(update)
    return update
  }

  #set(change: Change): void {
    const { key, text } = change
    const map = this.#mapOf(change.channel)
    const before = map.get(key)
    this.#liveCount += Number(text !== deleted) - Number(Boolean(before))
    this.#writeCount += 1
    // Release 0.2 overlooks a change to the text that the key has in the segment before. Here no
    // older value must be hidden, so the key can go.
    if (text === deleted && Boolean(before) && this.earlierDeletions.has(idOf(change)))
      return map.delete(key)
    if (text === deleted) this.deletions.add(idOf(change))
    else if (before === deleted) this.deletions.delete(idOf(change))
    // Yjs reserves much memory for each array and object that it reads. A text takes little.
    map.set(key, text)
  }

  /**
   * Applies an update of the author. Returns the keys that it wrote and whether all are new in this
   * segment, or undefined when it is malformed.
   */
  apply(
    update: Uint8Array,
  ): { readonly keys: readonly Key[]; readonly areNew: boolean } | undefined {
    const keys: Key[] = []
    let areNew = true
    this.#document.once('afterTransaction', (transaction: Y.Transaction) => {
      areNew = transaction.deleteSet.clients.size === 0
      for (const [map, names] of transaction.changed) {
        const channel = Y.findRootTypeKey(map)
        for (const key of names) if (key !== null) keys.push({ channel, key })
      }
    })
    try {
      Y.applyUpdate(this.#document, update)
    } catch {
      return undefined
    }
    this.#append(update)
    return { keys, areNew }
  }

  /** The updates from the number `first` on, as of now. */
  *updates(first: number): Generator<Uint8Array> {
    const blocks = [
      ...this.#blocks,
      { end: this.length, bytes: encoding.toUint8Array(this.#newest) },
    ]
    let number = this.start
    for (const { end, bytes } of blocks) {
      if (end > first) {
        const from = decoding.createDecoder(bytes)
        for (; number < end; number += 1) {
          const update = decoding.readVarUint8Array(from)
          if (number >= first) yield update
        }
      }
      number = end
    }
  }

  #mapOf(channel: string): Y.Map<string> {
    return (
      this.#maps.get(channel) ??
      this.#maps.set(channel, this.#document.getMap<string>(channel)).get(channel)!
    )
  }

  #append(update: Uint8Array): void {
    encoding.writeVarUint8Array(this.#newest, update)
    this.#count += 1
    this.hash = chain(this.hash, update)
    if (encoding.length(this.#newest) < blockBytes) return
    this.#blocks.push({ end: this.length, bytes: encoding.toUint8Array(this.#newest) })
    this.#newest = encoding.createEncoder()
  }
}
