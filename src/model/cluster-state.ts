/**
 * The cluster state of one channel: for each key the reduced entries of all active publishers. It stores no entries, only who publishes
 * them. The result depends on the entries and not on the order of their arrival, so all nodes compute the same one.
 *
 * A lasting key is different: it keeps its newest entry also when the publisher has ended. The value null means that it was unset.
 */
import { hash } from 'node:crypto'
import { isLasting, keyFaultOf, reducerOf, type AnyChannel } from './channel.ts'
import type { EntityId } from './entity-id.ts'
import { isNewer, type Entry } from './reducer.ts'
import { Refusals } from './refusals.ts'
import { copyOf, frozen } from './value.ts'

/** A source of entries: the feed of one node. */
export interface Publisher {
  readonly entity: EntityId
  /** Whether its entries count. */
  readonly isActive: boolean
  get(channel: string, key: string): readonly [value: unknown, time: number] | undefined
}

export interface StateHandlers {
  /** The entry of one entity changed. It is undefined when the entity withdrew it or does not count any longer. */
  onEntry(channel: string, key: string, entity: EntityId, entry: Entry | undefined): void
  onChange(channel: string, key: string, before: unknown, after: unknown, by: EntityId): void
  /** A lasting key has a newer entry than before. */
  onNewest(channel: string, key: string): void
}

/** Of more unset keys than this in a channel, the first ones are forgotten early. */
export const unsetMax = 10_000

interface Cell {
  publishers: readonly Publisher[]
  value: unknown
  /** The same value as snapshots have it. */
  frozen: unknown
  /** Of a lasting key: the newest entry that was ever seen. */
  newest: Entry | undefined
}

const none: readonly Publisher[] = []
const newCell = (): Cell => ({ publishers: none, value: undefined, frozen: undefined, newest: undefined })

export class ClusterState {
  readonly #cells = new Map<string, Cell>()
  /** Those of lasting keys that have ever been set. */
  readonly #lasting = new Map<string, Cell>()
  /** Lasting keys that were unset, in this order. They are remembered, so that no older value returns. */
  readonly unset = new Set<string>()
  /** Values of other nodes that do not count here. */
  readonly refusals: Refusals
  #snapshot: ReadonlyMap<string, unknown> | undefined
  readonly #digests = { set: 0, unset: 0 }

  constructor(
    readonly channel: AnyChannel,
    readonly handlers: StateHandlers,
  ) {
    this.refusals = new Refusals(channel)
  }

  get size(): number {
    return this.#cells.size - this.unset.size
  }

  get(key: string): unknown {
    return this.#cells.get(key)?.value
  }

  *keys(): Generator<string> {
    for (const [key, { value }] of this.#cells) if (value !== undefined) yield key
  }

  /** The newest entry of a lasting key. */
  newest(key: string): Entry | undefined {
    return this.#lasting.get(key)?.newest
  }

  /** The newest entries of lasting keys that no active publisher has. */
  *retained(): Generator<readonly [key: string, entry: Entry]> {
    for (const [key, { publishers, newest }] of this.#lasting) {
      if (newest !== undefined && !publishers.some((publisher) => this.hasNewest(publisher, key))) yield [key, newest]
    }
  }

  /** Whether a publisher has the newest entry of a lasting key. A server that has lost its disk can give the same time to another value. */
  hasNewest(publisher: Publisher, key: string): boolean {
    const newest = this.newest(key)
    if (publisher.entity !== newest?.entity) return false
    const [value, time] = publisher.get(this.channel.name, key) ?? []
    return time === newest.time && isSame(value, newest.value)
  }

  /** Equal on nodes that know the same newest entries of all lasting keys. At the limit each node has forgotten other unset ones, so they are left out. */
  get digest(): number {
    return (this.#digests.set ^ (this.unset.size < unsetMax ? this.#digests.unset : 0)) >>> 0
  }

  /** The entries that count for a key. */
  entries(key: string): Entry[] {
    const { publishers = [], newest } = this.#cells.get(key) ?? {}
    if (newest !== undefined) return this.unset.has(key) ? [] : [newest]
    return publishers.flatMap((publisher) => this.#entryOf(publisher, key) ?? []).sort(byEntity)
  }

  /** A map that never changes. It is the same one until the state changes. */
  snapshot(): ReadonlyMap<string, unknown> {
    this.#snapshot ??= new Map([...this.keys()].map((key) => [key, this.#frozen(this.#cells.get(key)!)]))
    return this.#snapshot
  }

  #frozen(cell: Cell): unknown {
    return (cell.frozen ??= frozen(copyOf(cell.value)))
  }

  /** Computes a key again after some publishers changed. Publishers that change together must be given together, in a list that never changes. */
  refresh(key: string, changed: readonly Publisher[]): void {
    const known = this.#cells.get(key)
    if (known === undefined && keyFaultOf(this.channel, key) !== undefined) return
    const cell = known ?? newCell()
    const { publishers: before, value } = cell
    const candidates = union(before, changed)
    const entries: Entry[] = []
    let publishers = candidates
    for (const publisher of candidates) {
      const entry = this.#entryOf(publisher, key)
      if (entry === undefined) publishers = publishers.filter((other) => other !== publisher)
      else entries.push(entry)
    }
    if (entries.length === 0 && before.length === 0) return
    if (entries.length > 1) entries.sort(byEntity)
    cell.publishers = publishers
    const isNews = this.#compute(key, cell, entries)

    for (const publisher of candidates) {
      const { entity } = publisher
      const entry = entries.find((each) => each.entity === entity)
      // Another node of the same entity can have taken over.
      const hasEnded = entry === undefined && before.includes(publisher)
      if (hasEnded || (changed.includes(publisher) && publishers.includes(publisher)))
        this.handlers.onEntry(this.channel.name, key, entity, entry?.value === null ? undefined : entry)
    }
    if (isNews) this.handlers.onNewest(this.channel.name, key)
    this.#report(key, cell, value, changed[0]!.entity)
  }

  /** Adds an entry of a lasting key whose publisher can have ended. Returns whether it is newer than the known one. */
  remember(key: string, entry: Entry): boolean {
    if (!isLasting(this.channel, key) || keyFaultOf(this.channel, key) !== undefined || !this.#isValid(key, entry.entity, entry.value))
      return false
    const cell = this.#cells.get(key) ?? newCell()
    const { value } = cell
    const isNews = this.#compute(key, cell, [entry])
    this.#report(key, cell, value, entry.entity)
    return isNews
  }

  /** Forgets that a lasting key was unset. */
  forget(key: string): void {
    if (!this.unset.delete(key)) return
    this.#digests.unset ^= digestOf(key, this.newest(key))
    this.#cells.delete(key)
    this.#lasting.delete(key)
  }

  /** Combines the entries of all active publishers. Returns whether a lasting key has a newer entry than before. */
  #compute(key: string, cell: Cell, entries: readonly Entry[]): boolean {
    if (!isLasting(this.channel, key)) {
      cell.value = this.refusals.reduce(key, entries)
      if (entries.length === 0) this.#cells.delete(key)
      else this.#cells.set(key, cell)
      return false
    }
    const before = cell.newest
    const reducer = reducerOf(this.channel, key)
    for (const entry of entries) if (cell.newest === undefined || isNewer(reducer, entry, cell.newest)) cell.newest = entry
    const { newest } = cell
    if (newest === before || newest === undefined) return false
    for (const entry of [before, newest]) this.#digests[entry?.value === null ? 'unset' : 'set'] ^= digestOf(key, entry)
    const isUnset = newest.value === null
    cell.value = this.refusals.reduce(key, isUnset ? [] : [newest])
    this.#cells.set(key, cell)
    this.#lasting.set(key, cell)
    this.unset[isUnset ? 'add' : 'delete'](key)
    return true
  }

  #report(key: string, cell: Cell, before: unknown, by: EntityId): void {
    if (isSame(before, cell.value)) return
    this.#snapshot = cell.frozen = undefined
    this.handlers.onChange(this.channel.name, key, before, cell.value, by)
  }

  /** Undefined when the publisher has no valid entry. An invalid one counts nowhere, because all nodes apply the same checks. */
  #entryOf(publisher: Publisher, key: string): Entry | undefined {
    const { entity } = publisher
    const stored = publisher.isActive ? publisher.get(this.channel.name, key) : undefined
    return this.#isValid(key, entity, stored?.[0]) ? { entity, value: stored![0], time: stored![1] } : undefined
  }

  #isValid(key: string, entity: EntityId, value: unknown): boolean {
    return (value === null && isLasting(this.channel, key)) || this.refusals.accepts(key, entity, value)
  }
}

/** One of the two lists where it can be. Most keys have one publisher, and share its list, which saves memory. */
function union(a: readonly Publisher[], b: readonly Publisher[]): readonly Publisher[] {
  if (a === b || (a.length === 0 && b.length === 1)) return b
  return b.every((publisher) => a.includes(publisher)) ? a : [...new Set([...a, ...b])]
}

/** All nodes reduce the entries in the same order. */
const byEntity = (a: Entry, b: Entry): number => (a.entity < b.entity ? -1 : 1)

/** Compares plain data. */
const isSame = (a: unknown, b: unknown): boolean =>
  a === b || (typeof a === 'object' && typeof b === 'object' && JSON.stringify(a) === JSON.stringify(b))

/** A number of 32 bits for an entry. */
const digestOf = (key: string, entry: Entry | undefined): number =>
  entry === undefined ? 0 : hash('sha1', JSON.stringify([key, entry.value, entry.time, entry.entity]), 'buffer').readInt32BE()
