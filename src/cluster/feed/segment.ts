/**
 * A segment is a part of a feed: a Yjs document with a map for each channel, and the updates that
 * created it. Only this file uses Yjs.
 */
import { hash as digest } from 'node:crypto'
import * as decoding from 'lib0/decoding'
import * as encoding from 'lib0/encoding'
import * as Y from 'yjs'
import { Withdrawals } from './compat-0.2.ts'

export interface ChannelKey {
  readonly channel: string
  readonly key: string
}

export const channelKeyIdOf = ({ channel, key }: ChannelKey): string => `${channel}\0${key}`

/** The new JSON text of a key. */
export interface KeyChange extends ChannelKey {
  readonly json: string
}

/** The text of a withdrawn key. It hides the value that an older segment can still hold. */
export const withdrawnMarker = ''

/**
 * Updates are stored in blocks of at least this size, so that reading the newest ones does not
 * touch the older ones.
 */
const minBlockBytes = 65_536

export const emptyHash: Uint8Array = new Uint8Array(32)

/** Extends a hash chain by one update. */
export const extendHashChain = (hash: Uint8Array, update: Uint8Array): Uint8Array =>
  digest('sha256', Buffer.concat([hash, update]), 'buffer')

/** What an update has written. */
interface AppliedUpdate {
  readonly keys: readonly ChannelKey[]
  /** Whether the segment had none of these keys before. */
  readonly areKeysNew: boolean
}

/** The keys that were written in one channel, in order, and the number of the update of each. */
interface ChannelWrites {
  readonly keys: string[]
  readonly updateNumbers: number[]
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
  readonly #writesByChannel = new Map<string, ChannelWrites>()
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
  createNext(): Segment {
    return new Segment(this.length, new Withdrawals(this.withdrawals))
  }

  /** The stored text of a key. Undefined for a key that this segment does not have. */
  jsonOf(channel: string, key: string): string | undefined {
    return this.#mapOf(channel).get(key)
  }

  *keys(): Generator<ChannelKey> {
    for (const channel of this.#document.share.keys()) {
      for (const [key, json] of this.#mapOf(channel).entries()) {
        if (json !== withdrawnMarker) yield { channel, key }
      }
    }
  }

  /** The keys of a channel that the updates from the number `first` on have written. */
  keysSince(first: number, channel: string): string[] {
    const { keys = [], updateNumbers = [] } = this.#writesByChannel.get(channel) ?? {}
    return keys.slice(updateNumbers.findLastIndex((updateNumber) => updateNumber < first) + 1)
  }

  /** Writes one or more changes in one Yjs transaction, and returns its update. */
  write(changes: readonly KeyChange[]): Uint8Array {
    // Only the author writes, so its document can always have the same short ID.
    this.#document.clientID = 1

    let update: Uint8Array = new Uint8Array()
    this.#document.once('update', (bytes: Uint8Array) => {
      update = bytes
    })
    this.#document.transact(() => {
      for (const change of changes) this.#applyChange(change)
    })

    this.#appendUpdate(update, changes)
    return update
  }

  /** Applies an update of the author. Returns undefined when it is malformed. */
  apply(update: Uint8Array): AppliedUpdate | undefined {
    const keys: ChannelKey[] = []
    let areKeysNew = true
    this.#document.once('afterTransaction', (transaction: Y.Transaction) => {
      areKeysNew = transaction.deleteSet.clients.size === 0
      for (const [map, changedKeys] of transaction.changed) {
        const channel = Y.findRootTypeKey(map)
        for (const key of changedKeys) if (key !== null) keys.push({ channel, key })
      }
    })

    try {
      Y.applyUpdate(this.#document, update)
    } catch {
      return undefined
    }
    this.#appendUpdate(update, keys)
    return { keys, areKeysNew }
  }

  /** The updates from the number `first` on, as of now. */
  *updates(first: number): Generator<Uint8Array> {
    const newest = { end: this.length, bytes: encoding.toUint8Array(this.#newestUpdates) }
    let updateNumber = this.start
    for (const { end, bytes } of [...this.#blocks, newest]) {
      if (end > first) {
        const decoder = decoding.createDecoder(bytes)
        for (; updateNumber < end; updateNumber += 1) {
          const update = decoding.readVarUint8Array(decoder)
          if (updateNumber >= first) yield update
        }
      }
      updateNumber = end
    }
  }

  #applyChange(change: KeyChange): void {
    const { key, json } = change
    const map = this.#mapOf(change.channel)
    const previousJson = map.get(key)
    const wasLive = previousJson !== undefined && previousJson !== withdrawnMarker
    const isLive = json !== withdrawnMarker

    this.#writeCount += 1
    if (isLive && !wasLive) this.#liveCount += 1
    if (wasLive && !isLive) this.#liveCount -= 1

    if (wasLive && !isLive && this.withdrawals.wouldBeOverlooked(channelKeyIdOf(change))) {
      map.delete(key)
      return
    }
    if (!isLive) this.withdrawals.add(channelKeyIdOf(change))
    else if (previousJson === withdrawnMarker) this.withdrawals.delete(channelKeyIdOf(change))

    // Yjs reserves much memory for each array and object that it reads. A string takes little.
    map.set(key, json)
  }

  #mapOf(channel: string): Y.Map<string> {
    let map = this.#maps.get(channel)
    if (map === undefined) {
      map = this.#document.getMap<string>(channel)
      this.#maps.set(channel, map)
    }
    return map
  }

  #recordWrite({ channel, key }: ChannelKey): void {
    let writes = this.#writesByChannel.get(channel)
    if (writes === undefined) {
      writes = { keys: [], updateNumbers: [] }
      this.#writesByChannel.set(channel, writes)
    }
    writes.keys.push(key)
    writes.updateNumbers.push(this.length)
  }

  #appendUpdate(update: Uint8Array, keys: readonly ChannelKey[]): void {
    for (const key of keys) this.#recordWrite(key)

    encoding.writeVarUint8Array(this.#newestUpdates, update)
    this.#updateCount += 1
    this.hash = extendHashChain(this.hash, update)
    if (encoding.length(this.#newestUpdates) < minBlockBytes) return

    this.#blocks.push({ end: this.length, bytes: encoding.toUint8Array(this.#newestUpdates) })
    this.#newestUpdates = encoding.createEncoder()
  }
}
