/**
 * The lasting values of a node, in all channels that it hears of. They outlive their server,
 * because every node merges them into its registers.
 *
 * Each change of a register goes through `#commit`, which stores it, shows it and sets its timer.
 * So a caller only merges.
 */
import { isLasting, isPersistent } from '../../../model/channel.ts'
import type { ClusterState } from '../../../model/cluster-state.ts'
import type { EntityId } from '../../../model/entity-id.ts'
import { nameFault } from '../../../model/name.ts'
import { Registers } from '../../../model/crdt/registers.ts'
import type { Range } from '../../../model/crdt/retired.ts'
import { copyOf, refusalOf } from '../../../model/value.ts'
import {
  deletionAfter,
  isWrittenAs,
  noWriter,
  versionOf,
  type Expiry,
  type Ttl,
  type Value,
  type Version,
  type Written,
} from '../../../model/crdt/version.ts'
import type { Cancel, Clock } from '../../environment.ts'
import type { EventSink, Work } from '../../event-queue.ts'
import type { Feed } from '../../feed/feed.ts'
import { idOf, type Key } from '../../feed/segment.ts'
import type { Memberlist } from '../../membership/memberlist.ts'
import type { KeptVersion, NodeStore } from '../../storage/node-store.ts'
import type { Delivery, ReplicationEvent } from '../events.ts'
import { estimateInFeed, estimateOnDisk, expiresAtOf, hadExpired } from './compat-0.5.ts'
import { ExpiryClock } from './expiry-clock.ts'

/** A channel remembers this many deleted and expired keys, and forgets the older ones. */
export const deletionsMax = 10_000

/** Each node has at most 16 channels, and they need not be the same. */
const channelsMax = 256

export interface LastingParts {
  /** The cluster state of each channel of this node. */
  readonly states: ReadonlyMap<string, ClusterState>
  readonly memberlist: Memberlist
  readonly store: Pick<NodeStore, 'keepVersions' | 'keepGrowth' | 'takeVersions' | 'takeRanges'>
  readonly clock: Clock
  readonly events: EventSink<ReplicationEvent>
}

export class LastingValues {
  readonly expiryClock: ExpiryClock
  /** The registers of each channel, including those that this node only relays. */
  readonly #registers = new Map<string, Registers>()
  /** The timer of each key whose value expires. */
  readonly #timers = new Map<string, Key & { readonly cancel: Cancel }>()
  #isStopped = false

  constructor(private readonly parts: LastingParts) {
    this.expiryClock = new ExpiryClock(parts.memberlist, parts.clock)
    for (const channel of parts.states.keys()) this.open(channel)
  }

  // Reads

  /** By channel. Callers only read them. */
  get registers(): ReadonlyMap<string, Registers> {
    return this.#registers
  }

  /** Whether the entries of a key can be lasting. Of a channel that this node lacks, all can. */
  concerns({ channel, key }: Key): boolean {
    const state = this.parts.states.get(channel)
    return state === undefined || isLasting(state.channel, key)
  }

  /** The version that decides a lasting key of a channel of this node. It can have expired. */
  winnerOf(channel: string, key: string): Version | undefined {
    const state = this.parts.states.get(channel)
    if (state === undefined || !isLasting(state.channel, key)) return undefined

    const versions = this.#versionsOf({ channel, key })
    // A bulk deletion asks several times for each key, which then has a tombstone or nothing.
    if (versions.length <= 1 && versions[0]?.kind !== 'value') return versions[0]

    const values = versions
      .filter((version) => version.kind === 'value')
      .filter(({ value }) => refusalOf(state.channel, value) === undefined)
    if (values.length > 1) return state.refusals.choose(key, values)
    return values[0] ?? versions.find(({ kind }) => kind === 'deletion')
  }

  /** The winner, if it is a value that has not expired. */
  valueOf(channel: string, key: string): Value | undefined {
    const winner = this.winnerOf(channel, key)
    if (winner?.kind !== 'value') return undefined

    const { expiry } = winner
    const isHidden =
      expiry !== undefined && this.parts.clock.now() >= this.expiryClock.hiddenAt(expiry)
    return isHidden ? undefined : winner
  }

  /** A new write of a key must be later than this. */
  newestTime(key: Key): number {
    const horizon = this.#registers.get(key.channel)?.horizon ?? 0
    return Math.max(this.#versionsOf(key)[0]?.time ?? 0, horizon)
  }

  /** Whether the own entry of a key is among its newest versions. */
  isOwnNewest(key: Key, entry = this.#own.get(key.channel, key.key)): boolean {
    return this.#versionsOf(key).some((version) => isWrittenAs(version, entry))
  }

  // Start and stop

  /** Reads the disk. */
  restore(): void {
    const { states, store } = this.parts
    for (const [channel, registers] of this.#registers) {
      if (!states.has(channel)) continue
      for (const range of store.takeRanges(channel)) Array.from(registers.retire(range))
      // The disk has these ranges already.
      registers.takeGrowths()

      for (const [key, kept] of store.takeVersions(channel)) {
        const isAdded = kept.map((each) => registers.add(key, this.#restored(key, each)))
        if (isAdded.includes(false)) this.#store({ channel, key }, this.#own.get(channel, key))
        this.#show({ channel, key })
      }
    }
  }

  stop(): void {
    this.#isStopped = true
    for (const { cancel } of this.#timers.values()) cancel()
  }

  // Merges

  /** Begins to relay a channel. Returns undefined for a malformed name, or one too many. */
  open(channel: string): Registers | undefined {
    const isNew = !this.#registers.has(channel) && nameFault(channel, 64) === undefined
    if (isNew && this.#registers.size < channelsMax) this.#registers.set(channel, new Registers())
    return this.#registers.get(channel)
  }

  /** Returns whether the version has changed its key. */
  merge(key: Key, version: Version): boolean {
    const hasChanged = this.#add(key, version)
    if (hasChanged) this.#commit(key, version.entity)
    return hasChanged
  }

  /** Merges the entry that the feed of another node has of a key. */
  mergeEntry(feed: Feed, key: Key, { via }: Delivery): void {
    const entry = feed.get(key.channel, key.key)
    if (entry === undefined || feed.entity === '') return
    // In a channel that this node lacks, only the stamp shows that a key is lasting.
    if (entry.stamp === undefined && !this.parts.states.has(key.channel)) return

    // Gossip brings an entry when it is written, and a sync at any time before it expires.
    this.merge(key, this.#versionOf(key.key, feed.entity, entry, { isLoose: via === 'sync' }))
  }

  /** Call it when the own feed has a new entry of a key, or has withdrawn it. */
  mergeOwn(key: Key, age: { readonly isLoose: boolean }): void {
    const own = this.#own
    const entry = own.get(key.channel, key.key)
    if (entry !== undefined) this.#add(key, this.#versionOf(key.key, own.entity, entry, age))
    this.#commit(key, own.entity, entry)
  }

  /** Yields for each key that loses a version. */
  *retire(channel: string, range: Range): Generator<void, boolean> {
    const registers = this.#isStopped ? undefined : this.open(channel)
    let hasChanged = false
    for (const key of registers?.retire(range) ?? []) {
      if (this.#isStopped) break
      hasChanged = true
      this.#commit({ channel, key }, this.#own.entity)
      yield
    }
    this.#storeRanges(channel)
    return hasChanged
  }

  // Maintenance

  /** Call it when a clock can have been set. */
  checkClocks(): void {
    if (this.expiryClock.update()) this.parts.events.run(this.#showAll([...this.#timers.values()]))
  }

  /** Forgets the oldest deletions above the limit. Call it now and then. */
  *tidy(keptCount: number = deletionsMax): Work {
    for (const [channel, registers] of this.#registers) {
      const surplus = registers.surplus(keptCount)
      if (surplus !== undefined) yield* this.retire(channel, surplus)
    }
  }

  // Versions

  get #own(): Feed {
    return this.parts.memberlist.self.feed
  }

  #versionsOf({ channel, key }: Key): readonly Version[] {
    return this.#registers.get(channel)?.get(key) ?? []
  }

  #versionOf(
    key: string,
    entity: EntityId,
    entry: Written,
    age: { readonly isLoose: boolean },
  ): Version {
    const { clock } = this.parts
    return versionOf(key, entity, entry, (ttl) => {
      const estimateMs = estimateInFeed(ttl, entry.time, clock.wallMs())
      const expiresAt = expiresAtOf(ttl, entry.time, estimateMs)
      return { ttlMs: ttl.ms, expiresAt, ceilingAt: clock.now() + ttl.ms, ...age }
    })
  }

  /** Only the wall clock tells how long this node was off, so the ceiling begins anew. */
  #restored(key: string, kept: KeptVersion): Version {
    const { entity, entry } = kept
    const expiryOf = (ttl: Ttl): Expiry => {
      const expiresAt = expiresAtOf(ttl, entry.time, estimateOnDisk(ttl, kept))
      const leftMs = hadExpired(kept) ? 0 : ttl.ms
      return {
        ttlMs: ttl.ms,
        expiresAt,
        ceilingAt: this.parts.clock.now() + leftMs,
        isLoose: true,
      }
    }
    return versionOf(key, entity, entry, expiryOf)
  }

  #add({ channel, key }: Key, version: Version): boolean {
    if (this.#isStopped || nameFault(key) !== undefined) return false

    const hasChanged = this.open(channel)?.add(key, version) ?? false
    // Also a version that changes nothing can have been retired.
    this.#storeRanges(channel)
    return hasChanged
  }

  // Effects

  #commit(key: Key, by: EntityId, ownEntry = this.#own.get(key.channel, key.key)): void {
    if (this.#isStopped) return
    this.#retireLostOwnEntry(key, ownEntry)
    this.#store(key, ownEntry)
    this.#show(key, by)
  }

  /**
   * The registers do not retire a version without a stamp that loses against another such. But an
   * own entry stays in the feed, from where it would return once the key is deleted and forgotten.
   */
  #retireLostOwnEntry(key: Key, entry: Written | undefined): void {
    if (entry === undefined || entry.stamp !== undefined || entry.value === null) return
    if (entry.time >= (this.#versionsOf(key)[0]?.time ?? Number.NEGATIVE_INFINITY)) return

    const { serial } = this.#versionOf(key.key, this.#own.entity, entry, { isLoose: true })
    Array.from(this.retire(key.channel, { writer: noWriter, first: serial, last: serial }))
  }

  /** Writes the versions of a key, unless the own entry is the only one: that is there already. */
  #store({ channel, key }: Key, ownEntry: Written | undefined): void {
    const { states, store } = this.parts
    const state = states.get(channel)
    if (state === undefined || !isPersistent(state.channel, key)) return

    const versions = this.#versionsOf({ channel, key })
    const isOwn = (version: Version): boolean =>
      version.entity === this.#own.entity && isWrittenAs(version, ownEntry)
    const isOnlyOwn = versions.length === 1 && versions.every(isOwn)
    store.keepVersions(channel, key, isOnlyOwn ? [] : versions)
  }

  #storeRanges(channel: string): void {
    const { states, store } = this.parts
    const growths = this.#registers.get(channel)?.takeGrowths() ?? []
    const isOnDisk = (states.get(channel)?.channel.persistent ?? false) !== false
    if (isOnDisk) for (const growth of growths) store.keepGrowth(channel, growth)
  }

  #show({ channel, key }: Key, by?: EntityId): void {
    if (this.#isStopped) return
    this.#setTimer({ channel, key })

    const state = this.parts.states.get(channel)
    if (state === undefined) return
    const shown = this.valueOf(channel, key)
    const entry = shown && { entity: shown.entity, value: copyOf(shown.value), time: shown.time }
    const cause = by ?? this.#versionsOf({ channel, key })[0]?.entity ?? this.#own.entity
    state.showLasting(key, entry, cause)

    if (shown === undefined || shown.isBound) {
      this.parts.events.emit({ type: 'lasting-key-unsettled', channel, key })
    }
  }

  *#showAll(keys: readonly Key[]): Work {
    for (const key of keys) {
      this.#show(key)
      yield
    }
  }

  /**
   * The timer of a key hides its value, and later replaces it by a tombstone. Of tied values only
   * the winner expires. A node that lacks the channel cannot choose it, and waits for the tombstone.
   */
  #setTimer(key: Key): void {
    const { clock } = this.parts
    if (this.#timers.size > 0) {
      this.#timers.get(idOf(key))?.cancel()
      this.#timers.delete(idOf(key))
    }

    const versions = this.#versionsOf(key)
    const winner = versions.length > 1 ? this.winnerOf(key.channel, key.key) : versions[0]
    if (winner?.kind !== 'value' || winner.expiry === undefined) return

    const { ceilingAt } = winner.expiry
    const onDue = (): void => {
      if (clock.now() < ceilingAt) this.#show(key)
      else this.merge(key, deletionAfter(key.key, winner))
    }

    const now = clock.now()
    const hiddenAt = this.expiryClock.hiddenAt(winner.expiry)
    const dueAt = now < hiddenAt ? hiddenAt : ceilingAt
    this.#timers.set(idOf(key), { ...key, cancel: clock.after(Math.ceil(dueAt - now), onDue) })
  }
}
