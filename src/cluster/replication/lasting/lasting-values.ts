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
import { nameErrorMessage } from '../../../model/name.ts'
import { Registers } from '../../../model/crdt/registers.ts'
import type { DotRange } from '../../../model/crdt/causal-context.ts'
import { deepCopy, valueErrorMessage } from '../../../model/value.ts'
import {
  createExpiryTombstone,
  matchesEntry,
  unknownWriter,
  createVersion,
  type Expiry,
  type Ttl,
  type ValueVersion,
  type Version,
  type WrittenEntry,
} from '../../../model/crdt/version.ts'
import type { Cancel, Clock } from '../../environment.ts'
import type { EventSink, Work } from '../../event-queue.ts'
import type { Feed } from '../../feed/feed.ts'
import { channelKeyIdOf, type ChannelKey } from '../../feed/segment.ts'
import type { Memberlist } from '../../membership/memberlist.ts'
import type { PersistedVersion, NodeStore } from '../../storage/node-store.ts'
import type { Delivery, ReplicationEvent } from '../events.ts'
import {
  estimateFeedExpiry,
  estimatePersistedExpiry,
  expiresAtOf,
  hadExpired,
} from './compat-0.5.ts'
import { ExpiryClock } from './expiry-clock.ts'

/** A channel remembers this many deleted and expired keys, and forgets the older ones. */
export const defaultMaxTombstones = 10_000

/** Each node has at most 16 channels, and they need not be the same. */
const maxChannels = 256

export interface LastingValuesDependencies {
  /** The cluster state of each channel of this node. */
  readonly states: ReadonlyMap<string, ClusterState>
  readonly memberlist: Memberlist
  readonly store: Pick<
    NodeStore,
    'persistVersions' | 'persistRangeMerge' | 'claimVersions' | 'claimDotRanges'
  >
  readonly clock: Clock
  readonly events: EventSink<ReplicationEvent>
}

export class LastingValues {
  readonly expiryClock: ExpiryClock
  /** The registers of each channel, including those that this node only relays. */
  readonly #registers = new Map<string, Registers>()
  /** The timer of each key whose value expires. */
  readonly #expiryTimers = new Map<string, ChannelKey & { readonly cancel: Cancel }>()
  #isStopped = false

  constructor(private readonly deps: LastingValuesDependencies) {
    this.expiryClock = new ExpiryClock(deps.memberlist, deps.clock)
    for (const channel of deps.states.keys()) this.openChannel(channel)
  }

  // Reads

  /** By channel. Callers only read them. */
  get registers(): ReadonlyMap<string, Registers> {
    return this.#registers
  }

  /** Whether the entries of a key can be lasting. Of a channel that this node lacks, all can. */
  canBeLasting({ channel, key }: ChannelKey): boolean {
    const state = this.deps.states.get(channel)
    return state === undefined || isLasting(state.channel, key)
  }

  /** The version that decides a lasting key of a channel of this node. It can have expired. */
  winnerOf(channel: string, key: string): Version | undefined {
    const state = this.deps.states.get(channel)
    if (state === undefined || !isLasting(state.channel, key)) return undefined

    const versions = this.#versionsOf({ channel, key })
    // A bulk deletion asks several times for each key, which then has a tombstone or nothing.
    if (versions.length <= 1 && versions[0]?.kind !== 'value') return versions[0]

    const values = versions
      .filter((version) => version.kind === 'value')
      .filter(({ value }) => valueErrorMessage(state.channel, value) === undefined)
    if (values.length > 1) return state.rejectedValues.breakTie(key, values)
    return values[0] ?? versions.find(({ kind }) => kind === 'deletion')
  }

  /** The winner, if it is a value that has not expired. */
  valueOf(channel: string, key: string): ValueVersion | undefined {
    const winner = this.winnerOf(channel, key)
    if (winner?.kind !== 'value') return undefined

    const { expiry } = winner
    const isHidden =
      expiry !== undefined && this.deps.clock.now() >= this.expiryClock.hiddenAt(expiry)
    return isHidden ? undefined : winner
  }

  /** A new write of a key must be later than this. */
  newestTime(key: ChannelKey): number {
    const horizon = this.#registers.get(key.channel)?.tombstoneHorizon ?? 0
    return Math.max(this.#versionsOf(key)[0]?.time ?? 0, horizon)
  }

  /** Whether the own entry of a key is among its newest versions. */
  isOwnEntryNewest(key: ChannelKey, entry = this.#ownFeed.get(key.channel, key.key)): boolean {
    return this.#versionsOf(key).some((version) => matchesEntry(version, entry))
  }

  // Start and stop

  /** Reads the disk. */
  restore(): void {
    const { states, store } = this.deps
    for (const [channel, registers] of this.#registers) {
      if (!states.has(channel)) continue
      for (const range of store.claimDotRanges(channel)) Array.from(registers.supersedeRange(range))
      // The disk has these ranges already.
      registers.drainRangeMerges()

      for (const [key, persisted] of store.claimVersions(channel)) {
        const wereAdded = persisted.map((version) =>
          registers.add(key, this.#restoreVersion(key, version)),
        )
        if (wereAdded.includes(false)) {
          this.#persistVersions({ channel, key }, this.#ownFeed.get(channel, key))
        }
        this.#updateClusterState({ channel, key })
      }
    }
  }

  stop(): void {
    this.#isStopped = true
    for (const { cancel } of this.#expiryTimers.values()) cancel()
  }

  // Merges

  /** Begins to relay a channel. Returns undefined for a malformed name, or one too many. */
  openChannel(channel: string): Registers | undefined {
    const isNew = !this.#registers.has(channel) && nameErrorMessage(channel, 64) === undefined
    if (isNew && this.#registers.size < maxChannels) this.#registers.set(channel, new Registers())
    return this.#registers.get(channel)
  }

  /** Returns whether the version has changed its key. */
  merge(key: ChannelKey, version: Version): boolean {
    const hasChanged = this.#addVersion(key, version)
    if (hasChanged) this.#commit(key, version.entity)
    return hasChanged
  }

  /** Merges the entry that the feed of another node has of a key. */
  mergeEntry(feed: Feed, key: ChannelKey, { via }: Delivery): void {
    const entry = feed.get(key.channel, key.key)
    if (entry === undefined || feed.entity === '') return
    // In a channel that this node lacks, only the stamp shows that a key is lasting.
    if (entry.metadata === undefined && !this.deps.states.has(key.channel)) return

    // Gossip brings an entry when it is written, and a sync at any time before it expires.
    this.merge(key, this.#createVersion(key.key, feed.entity, entry, { isLoose: via === 'sync' }))
  }

  /** Call it when the own feed has a new entry of a key, or has withdrawn it. */
  mergeOwnEntry(key: ChannelKey, expiryOptions: { readonly isLoose: boolean }): void {
    const ownFeed = this.#ownFeed
    const entry = ownFeed.get(key.channel, key.key)
    if (entry !== undefined) {
      this.#addVersion(key, this.#createVersion(key.key, ownFeed.entity, entry, expiryOptions))
    }
    this.#commit(key, ownFeed.entity, entry)
  }

  /** Yields for each key that loses a version. */
  *supersedeRange(channel: string, range: DotRange): Generator<void, boolean> {
    const registers = this.#isStopped ? undefined : this.openChannel(channel)
    let hasChanged = false
    for (const key of registers?.supersedeRange(range) ?? []) {
      if (this.#isStopped) break
      hasChanged = true
      this.#commit({ channel, key }, this.#ownFeed.entity)
      yield
    }
    this.#persistRanges(channel)
    return hasChanged
  }

  // Maintenance

  /** Call it when a clock can have been set. */
  checkClocks(): void {
    if (this.expiryClock.update()) {
      this.deps.events.run(this.#updateClusterStates([...this.#expiryTimers.values()]))
    }
  }

  /** Forgets the oldest deletions above the limit. Call it now and then. */
  *pruneTombstones(maxTombstones: number = defaultMaxTombstones): Work {
    for (const [channel, registers] of this.#registers) {
      const excessRange = registers.excessTombstoneRange(maxTombstones)
      if (excessRange !== undefined) yield* this.supersedeRange(channel, excessRange)
    }
  }

  // Versions

  get #ownFeed(): Feed {
    return this.deps.memberlist.self.feed
  }

  #versionsOf({ channel, key }: ChannelKey): readonly Version[] {
    return this.#registers.get(channel)?.get(key) ?? []
  }

  #createVersion(
    key: string,
    entity: EntityId,
    entry: WrittenEntry,
    expiryOptions: { readonly isLoose: boolean },
  ): Version {
    const { clock } = this.deps
    return createVersion(key, entity, entry, (ttl) => {
      const estimateMs = estimateFeedExpiry(ttl, entry.time, clock.wallMs())
      const expiresAt = expiresAtOf(ttl, entry.time, estimateMs)
      return { ttlMs: ttl.ms, expiresAt, upperBoundAt: clock.now() + ttl.ms, ...expiryOptions }
    })
  }

  /** Only the wall clock tells how long this node was off, so the ceiling begins anew. */
  #restoreVersion(key: string, persisted: PersistedVersion): Version {
    const { entity, entry } = persisted
    const expiryOf = (ttl: Ttl): Expiry => {
      const expiresAt = expiresAtOf(ttl, entry.time, estimatePersistedExpiry(ttl, persisted))
      const remainingMs = hadExpired(persisted) ? 0 : ttl.ms
      return {
        ttlMs: ttl.ms,
        expiresAt,
        upperBoundAt: this.deps.clock.now() + remainingMs,
        isLoose: true,
      }
    }
    return createVersion(key, entity, entry, expiryOf)
  }

  #addVersion({ channel, key }: ChannelKey, version: Version): boolean {
    if (this.#isStopped || nameErrorMessage(key) !== undefined) return false

    const hasChanged = this.openChannel(channel)?.add(key, version) ?? false
    // Also a version that changes nothing can have been retired.
    this.#persistRanges(channel)
    return hasChanged
  }

  // Effects

  #commit(key: ChannelKey, by: EntityId, ownEntry = this.#ownFeed.get(key.channel, key.key)): void {
    if (this.#isStopped) return
    this.#supersedeLosingOwnEntry(key, ownEntry)
    this.#persistVersions(key, ownEntry)
    this.#updateClusterState(key, by)
  }

  /**
   * The registers do not retire a version without a stamp that loses against another such. But an
   * own entry stays in the feed, from where it would return once the key is deleted and forgotten.
   */
  #supersedeLosingOwnEntry(key: ChannelKey, entry: WrittenEntry | undefined): void {
    if (entry === undefined || entry.metadata !== undefined || entry.value === null) return
    if (entry.time >= (this.#versionsOf(key)[0]?.time ?? Number.NEGATIVE_INFINITY)) return

    const { serial } = this.#createVersion(key.key, this.#ownFeed.entity, entry, { isLoose: true })
    Array.from(
      this.supersedeRange(key.channel, { writer: unknownWriter, first: serial, last: serial }),
    )
  }

  /** Writes the versions of a key, unless the own entry is the only one: that is there already. */
  #persistVersions({ channel, key }: ChannelKey, ownEntry: WrittenEntry | undefined): void {
    const { states, store } = this.deps
    const state = states.get(channel)
    if (state === undefined || !isPersistent(state.channel, key)) return

    const versions = this.#versionsOf({ channel, key })
    const isOwn = (version: Version): boolean =>
      version.entity === this.#ownFeed.entity && matchesEntry(version, ownEntry)
    const isOnlyOwn = versions.length === 1 && versions.every(isOwn)
    store.persistVersions(channel, key, isOnlyOwn ? [] : versions)
  }

  #persistRanges(channel: string): void {
    const { states, store } = this.deps
    const merges = this.#registers.get(channel)?.drainRangeMerges() ?? []
    const isChannelPersistent = (states.get(channel)?.channel.persistent ?? false) !== false
    if (isChannelPersistent) for (const merge of merges) store.persistRangeMerge(channel, merge)
  }

  #updateClusterState({ channel, key }: ChannelKey, by?: EntityId): void {
    if (this.#isStopped) return
    this.#setExpiryTimer({ channel, key })

    const state = this.deps.states.get(channel)
    if (state === undefined) return
    const visibleValue = this.valueOf(channel, key)
    const entry = visibleValue && {
      entity: visibleValue.entity,
      value: deepCopy(visibleValue.value),
      time: visibleValue.time,
    }
    const cause = by ?? this.#versionsOf({ channel, key })[0]?.entity ?? this.#ownFeed.entity
    state.setLastingWinner(key, entry, cause)

    if (visibleValue === undefined || visibleValue.isBound) {
      this.deps.events.emit({ type: 'lasting-key-unsettled', channel, key })
    }
  }

  *#updateClusterStates(keys: readonly ChannelKey[]): Work {
    for (const key of keys) {
      this.#updateClusterState(key)
      yield
    }
  }

  /**
   * The timer of a key hides its value, and later replaces it by a tombstone. Of tied values only
   * the winner expires. A node that lacks the channel cannot choose it, and waits for the tombstone.
   */
  #setExpiryTimer(key: ChannelKey): void {
    const { clock } = this.deps
    if (this.#expiryTimers.size > 0) {
      this.#expiryTimers.get(channelKeyIdOf(key))?.cancel()
      this.#expiryTimers.delete(channelKeyIdOf(key))
    }

    const versions = this.#versionsOf(key)
    const winner = versions.length > 1 ? this.winnerOf(key.channel, key.key) : versions[0]
    if (winner?.kind !== 'value' || winner.expiry === undefined) return

    const { upperBoundAt } = winner.expiry
    const onDue = (): void => {
      if (clock.now() < upperBoundAt) this.#updateClusterState(key)
      else this.merge(key, createExpiryTombstone(key.key, winner))
    }

    const now = clock.now()
    const hiddenAt = this.expiryClock.hiddenAt(winner.expiry)
    const dueAt = now < hiddenAt ? hiddenAt : upperBoundAt
    this.#expiryTimers.set(channelKeyIdOf(key), {
      ...key,
      cancel: clock.after(Math.ceil(dueAt - now), onDue),
    })
  }
}
