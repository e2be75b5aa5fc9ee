/**
 * A segment is a part of a feed: a Yjs document with a map for each channel, and the updates that
 * created it. Only this file uses Yjs.
 */
import { hash as digest } from 'node:crypto'
import * as decoding from 'lib0/decoding'
import * as encoding from 'lib0/encoding'
import * as Y from 'yjs'
import { Withdrawals } from './compat-0.2.ts'

export interface Key {
  readonly channel: string
  readonly key: string
}

export const idOf = ({ channel, key }: Key): string => `${channel}\0${key}`

/** The new JSON text of a key. */
export interface Change extends Key {
  readonly text: string
}

/** The text of a withdrawn key. It hides the value that an older segment can still hold. */
export const withdrawn = ''

/**
 * Updates are stored in blocks of at least this size, so that reading the newest ones does not
 * touch the older ones.
 */
const blockBytes = 65_536

export const emptyHash: Uint8Array = new Uint8Array(32)

/** Extends a hash chain by one update. */
export const chain = (hash: Uint8Array, update: Uint8Array): Uint8Array =>
  digest('sha256', Buffer.concat([hash, update]), 'buffer')

/** What an update has written. */
interface Applied {
  readonly keys: readonly Key[]
  /** Whether the segment had none of these keys before. */
  readonly areNew: boolean
}

/** The keys that were written in one channel, in order, and the number of the update of each. */
interface Writes {
  readonly keys: string[]
  readonly numbers: number[]
}

export class Segment {
  /** Covers all its updates. */
  hash: Uint8Array = emptyHash
  // Yjs would make a random ID for each document.
  readonly #document = new Y.Doc({ guid: 'segment' })
  readonly #maps = new Map<string, Y.Map<string>>()
  /** The updates, but for the newest ones. `end` is the length of the feed after a block. */
  readonly #blocks: { readonly end: number; readonly bytes: Uint8Array }[] = []
  #newestUpdates = encoding.createEncoder()
  /** An update of Yjs does not name a key that it overwrites, so the segment lists them. */
  readonly #writes = new Map<string, Writes>()
  #updateCount = 0
  #liveCount = 0
  #writeCount = 0

  /** `start` is the number of updates in the feed before this segment. */
  constructor(
    readonly start: number,
    private readonly withdrawals: Withdrawals = new Withdrawals(),
  ) {}

  get length(): number {
    return this.start + this.#updateCount
  }

  /**
   * Yjs keeps a record of each overwritten value and of each withdrawn key. Compaction pays when
   * these records outnumber the live entries.
   */
  get needsCompaction(): boolean {
    return this.#writeCount > 2 * this.#liveCount + 64
  }

  /** The empty segment into which the author compacts this one. */
  next(): Segment {
    return new Segment(this.length, new Withdrawals(this.withdrawals))
  }

  /** The stored text of a key. Undefined for a key that this segment does not have. */
  textOf(channel: string, key: string): string | undefined {
    return this.#mapOf(channel).get(key)
  }

  *keys(): Generator<Key> {
    for (const channel of this.#document.share.keys()) {
      for (const [key, text] of this.#mapOf(channel).entries()) {
        if (text !== withdrawn) yield { channel, key }
      }
    }
  }

  /** The keys of a channel that the updates from the number `first` on have written. */
  keysSince(first: number, channel: string): string[] {
    const { keys = [], numbers = [] } = this.#writes.get(channel) ?? {}
    return keys.slice(numbers.findLastIndex((number) => number < first) + 1)
  }

  /** Writes one or more changes in one Yjs transaction, and returns its update. */
  write(changes: readonly Change[]): Uint8Array {
    // Only the author writes, so its document can always have the same short ID.
    this.#document.clientID = 1

    let update: Uint8Array = new Uint8Array()
    this.#document.once('update', (bytes: Uint8Array) => {
      update = bytes
    })
    this.#document.transact(() => {
      for (const change of changes) this.#set(change)
    })

    this.#append(update, changes)
    return update
  }

  /** Applies an update of the author. Returns undefined when it is malformed. */
  apply(update: Uint8Array): Applied | undefined {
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
    this.#append(update, keys)
    return { keys, areNew }
  }

  /** The updates from the number `first` on, as of now. */
  *updates(first: number): Generator<Uint8Array> {
    const newest = { end: this.length, bytes: encoding.toUint8Array(this.#newestUpdates) }
    let number = this.start
    for (const { end, bytes } of [...this.#blocks, newest]) {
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

  #set(change: Change): void {
    const { key, text } = change
    const map = this.#mapOf(change.channel)
    const before = map.get(key)
    const wasLive = before !== undefined && before !== withdrawn
    const isLive = text !== withdrawn

    this.#writeCount += 1
    if (isLive && !wasLive) this.#liveCount += 1
    if (wasLive && !isLive) this.#liveCount -= 1

    if (wasLive && !isLive && this.withdrawals.wouldBeOverlooked(idOf(change))) {
      map.delete(key)
      return
    }
    if (!isLive) this.withdrawals.add(idOf(change))
    else if (before === withdrawn) this.withdrawals.delete(idOf(change))

    // Yjs reserves much memory for each array and object that it reads. A string takes little.
    map.set(key, text)
  }

  #mapOf(channel: string): Y.Map<string> {
    let map = this.#maps.get(channel)
    if (map === undefined) {
      map = this.#document.getMap<string>(channel)
      this.#maps.set(channel, map)
    }
    return map
  }

  #recordWrite({ channel, key }: Key): void {
    let writes = this.#writes.get(channel)
    if (writes === undefined) {
      writes = { keys: [], numbers: [] }
      this.#writes.set(channel, writes)
    }
    writes.keys.push(key)
    writes.numbers.push(this.length)
  }

  #append(update: Uint8Array, keys: readonly Key[]): void {
    for (const key of keys) this.#recordWrite(key)

    encoding.writeVarUint8Array(this.#newestUpdates, update)
    this.#updateCount += 1
    this.hash = chain(this.hash, update)
    if (encoding.length(this.#newestUpdates) < blockBytes) return

    this.#blocks.push({ end: this.length, bytes: encoding.toUint8Array(this.#newestUpdates) })
    this.#newestUpdates = encoding.createEncoder()
  }
}
