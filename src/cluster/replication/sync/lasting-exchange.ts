/**
 * The lasting values in a sync. Two requests walk down the hash tree of each channel: the first has
 * its root, and gets the groups if that differs. The second has the buckets of the groups that
 * differ, and gets the content of the buckets that differ.
 */
import { fanOut } from '../../../model/crdt/buckets.ts'
import type { Range } from '../../../model/crdt/retired.ts'
import {
  isWrittenAs,
  versionOf,
  writtenOf,
  type Expiry,
  type Ttl,
  type Version,
} from '../../../model/crdt/version.ts'
import type { Clock } from '../../environment.ts'
import type { Work } from '../../event-queue.ts'
import { decodeWith } from '../../feed/codec.ts'
import { rangeTupleOf, readRange, readStamp, stampTupleOf } from '../../feed/entry.ts'
import type { Feed } from '../../feed/feed.ts'
import {
  LastingItems,
  type LastingItem,
  type SyncRequest,
  type SyncResponse,
} from '../../feed/messages.ts'
import type { Key } from '../../feed/segment.ts'
import { expiresAtOf } from '../lasting/compat-0.5.ts'
import type { LastingValues } from '../lasting/lasting-values.ts'

type Sums = NonNullable<SyncRequest['sums']>
export type Groups = NonNullable<SyncResponse['groups']>
type Buckets = NonNullable<SyncRequest['buckets']>

/** With the largest values a part has 1.2 MB. */
const keysPerPart = 100

/** The parts of a response. Each is encoded when it is sent. */
export interface Parts extends Iterable<Uint8Array> {
  readonly count: number
}

/** The updates of a feed from the number `since` on. */
export interface MissingUpdates {
  readonly feed: Feed
  readonly since: number
}

/** The share of lasting values in a response. */
export interface LastingAnswer {
  readonly differs: boolean
  readonly groups: Groups
  readonly parts: Parts
}

/** A version in a response. Releases up to 0.4 send and read only the first three fields. */
interface Sent {
  readonly entity: unknown
  readonly value: unknown
  readonly time: unknown
  readonly stamp: unknown
  /** The time until the ceiling. If that is loose, the time until the value is hidden. */
  readonly end: readonly [remainingMs: unknown, isLoose: unknown] | undefined
}

/** What a part has brought that this node lacked. */
export type News =
  | { readonly kind: 'version'; readonly version: Version }
  | { readonly kind: 'range' }

export class LastingExchange {
  constructor(
    private readonly lasting: LastingValues,
    private readonly clock: Clock,
  ) {}

  sums(): Sums {
    const all = [...this.lasting.registers].map(([channel, { buckets }]) => ({
      channel,
      sum: buckets.sum,
    }))
    return all.filter(({ sum }) => sum !== 0)
  }

  /** The groups of the channels in which another node has other sums. */
  compareSums(theirs: Sums): Groups {
    for (const { channel } of theirs) this.lasting.open(channel)

    return [...this.lasting.registers].flatMap(([channel, { buckets }]) => {
      const theirSum = theirs.find((each) => each.channel === channel)?.sum ?? 0
      return buckets.sum === theirSum
        ? []
        : { channel, mark: buckets.mark, sums: [...buckets.groupSums] }
    })
  }

  /** The buckets of the groups in which another node has other sums. */
  compareGroups(theirs: Groups): Buckets {
    return theirs.flatMap(({ channel, mark, sums }) => {
      const buckets = this.lasting.open(channel)?.buckets
      if (buckets === undefined) return []

      const groups = sums
        .slice(0, fanOut)
        .flatMap((sum, group) =>
          buckets.groupSums[group] === sum ? [] : { group, sums: buckets.bucketSums(group) },
        )
      return groups.length === 0 ? [] : { channel, mark, groups }
    })
  }

  /** What a node with these buckets may lack. */
  partsFor(theirs: Buckets): Parts {
    const lists = theirs.flatMap(({ channel, mark, groups }) => {
      const sums = new Map(groups.map((each) => [each.group, each.sums]))
      const delta = this.lasting.registers.get(channel)?.buckets.delta(sums, mark)
      if (delta === undefined) return []

      const versionParts = inParts(delta.versions, ([key, versions]) =>
        this.#itemsOf({ channel, key }, versions),
      )
      return [versionParts, inParts(delta.ranges, (range) => [rangeItem(channel, range)])]
    })

    return joinParts(lists)
  }

  /**
   * What has defeated the entries that these updates bring. It is sent before them, because a feed
   * keeps the entries that have lost:
   *
   * 1. A writes `night`.
   * 2. B writes `day`, and is removed. Only the registers have `day` now.
   * 3. C joins, and gets the feed of A. It would show `night` until it has walked the hash tree.
   */
  winnersOver(missing: readonly MissingUpdates[], channel: string): Parts {
    const sent = new Set<string>()
    const lists = missing.map(({ feed, since }) => {
      const keys = feed
        .keysSince(since, channel)
        .filter((key) => this.lasting.concerns({ channel, key }))

      return inParts(keys, (key) => this.#winnersOverEntry(feed, { channel, key }, sent))
    })
    return joinParts(lists)
  }

  /** Returns the work that merges a part, and adds to `news`. Throws if the part is malformed. */
  merge(part: Uint8Array, news: News[]): Work {
    const items = LastingItems.decode(part).map((item) => ({
      ...item,
      json: decodeWith<unknown>(() => JSON.parse(item.entry)),
    }))
    return this.#mergeItems(items, news)
  }

  *#mergeItems(items: readonly (LastingItem & { readonly json: unknown })[], news: News[]): Work {
    for (const { channel, key, json } of items) {
      const range = readRange(json)
      if (range !== undefined) {
        if (yield* this.lasting.retire(channel, range)) news.push({ kind: 'range' })
        continue
      }

      const version = this.#received(key, json ?? {})
      if (version === undefined) continue
      if (this.lasting.merge({ channel, key }, version)) news.push({ kind: 'version', version })
      yield
    }
  }

  /** `sent` has the keys whose versions the response contains so far. */
  #winnersOverEntry(feed: Feed, { channel, key }: Key, sent: Set<string>): LastingItem[] {
    const registers = this.lasting.registers.get(channel)
    const entry = feed.committed(channel, key)
    if (registers === undefined || entry === undefined) return []

    const versions = registers.get(key)
    const hasRival = versions.some((each) => each.time >= entry.time && !isWrittenAs(each, entry))
    const items = hasRival && !sent.has(key) ? this.#itemsOf({ channel, key }, versions) : []
    if (hasRival) sent.add(key)

    // Either node can forget a tombstone at any time, so the dot that it has retired goes along.
    const { stamp } = entry
    const isDeleted =
      stamp !== undefined && versions[0]?.kind !== 'value' && registers.hasRetired(stamp)
    if (isDeleted) {
      items.push(
        rangeItem(channel, { writer: stamp.writer, first: stamp.serial, last: stamp.serial }),
      )
    }
    return items
  }

  #itemsOf({ channel, key }: Key, versions: readonly Version[]): LastingItem[] {
    return versions.map((version) => ({ channel, key, entry: JSON.stringify(this.#sent(version)) }))
  }

  #sent(version: Version): Sent {
    const { value, time, stamp } = writtenOf(version)
    const expiry = version.kind === 'value' ? version.expiry : undefined
    const sent = { entity: version.entity, value, time, stamp: stampTupleOf(stamp), end: undefined }
    if (expiry === undefined) return sent

    const endAt = expiry.isLoose ? this.lasting.expiryClock.hiddenAt(expiry) : expiry.ceilingAt
    return { ...sent, end: [Math.max(0, Math.ceil(endAt - this.clock.now())), expiry.isLoose] }
  }

  /** Another node wrote it, so it can be anything. */
  #received(key: string, { entity, value, time, stamp, end }: Partial<Sent>): Version | undefined {
    if (typeof entity !== 'string' || value === undefined) return undefined
    if (typeof time !== 'number' || !Number.isFinite(time)) return undefined

    const expiryOf = (ttl: Ttl): Expiry => {
      const remainingMs = Math.max(0, Math.min(ttl.ms, Number(end?.[0]) || 0))
      const isLoose = end?.[1] === true
      return {
        ttlMs: ttl.ms,
        expiresAt: expiresAtOf(ttl, time, this.clock.wallMs() + remainingMs),
        ceilingAt: this.clock.now() + (isLoose ? ttl.ms : remainingMs),
        isLoose,
      }
    }
    return versionOf(key, entity, { value, time, stamp: readStamp(stamp) }, expiryOf)
  }
}

export function inParts<Item>(all: readonly Item[], itemsOf: (each: Item) => LastingItem[]): Parts {
  return {
    count: Math.ceil(all.length / keysPerPart),
    *[Symbol.iterator]() {
      for (let first = 0; first < all.length; first += keysPerPart) {
        yield LastingItems.encode(all.slice(first, first + keysPerPart).flatMap(itemsOf))
      }
    },
  }
}

export function joinParts(lists: readonly Parts[]): Parts {
  return {
    count: lists.reduce((sum, { count }) => sum + count, 0),
    *[Symbol.iterator]() {
      for (const list of lists) yield* list
    },
  }
}

function rangeItem(channel: string, range: Range): LastingItem {
  return { channel, key: '', entry: JSON.stringify(rangeTupleOf(range)) }
}
