/**
 * The entries of this node. The author gives them their time and stamp, publishes them, keeps them
 * on disk, and withdraws them when their lifetime is over.
 */
import { isLasting, keyErrorMessage, type AnyChannel } from '../../model/channel.ts'
import type { WriteMetadata, WrittenEntry } from '../../model/crdt/version.ts'
import type { Work } from '../event-queue.ts'
import type { OwnFeed } from '../feed/own-feed.ts'
import type { ChannelKey } from '../feed/segment.ts'
import type { Settings } from '../options.ts'
import {
  ignoreWriteError,
  type PersistedExpiry,
  type PersistedEntry,
  type NodeStore,
} from '../storage/node-store.ts'
import type { EntryLimit } from './entry-limit.ts'
import type { Gossip } from './gossip.ts'
import { withExpiryTime } from './lasting/compat-0.5.ts'
import type { LastingValues } from './lasting/lasting-values.ts'
import { DotGenerator } from './lasting/dot-generator.ts'
import { Lifetimes, type Lifetime } from './lifetimes.ts'
import type { Replica } from './replica.ts'
import type { Acknowledgements } from './sync/acknowledgements.ts'

/** A tombstone stays in the own feed for this time, which brings it to the live nodes. */
const tombstoneInFeedMs = 60_000

export interface WriteOptions extends Lifetime {
  readonly kept?: boolean | undefined
  readonly time?: number | undefined
}

/**
 * A deletion that a user asks for also defeats earlier writes that this node has not seen yet. A
 * clean-up removes only what it has.
 */
export type WithdrawalIntent = 'deletion' | 'clean-up'

export interface LocalWriterDependencies {
  readonly settings: Pick<Settings, 'name' | 'clock' | 'channels'>
  readonly ownFeed: OwnFeed
  readonly incarnation: number
  readonly replica: Replica
  readonly lasting: LastingValues
  readonly entryLimit: EntryLimit
  readonly gossip: Pick<Gossip, 'commitSoon'>
  readonly acks: Pick<Acknowledgements, 'onWrite'>
  readonly store: Pick<NodeStore, 'claimEntries' | 'persistEntry'>
}

/** The lasting keys of one channel that `tidy` still has to handle. */
interface CleanupKeys {
  /** Keys that have lost their value or got a bound one since the last call of `tidy`. */
  readonly unsettled: Set<string>
  /** When each own deletion in the feed was first seen by `tidy`. */
  readonly tombstoneSeenAt: Map<string, number>
}

export class LocalWriter {
  readonly #dotGenerator: DotGenerator
  readonly #lifetimes: Lifetimes
  /** By channel, because a single map would have to join channel and key for each look-up. */
  readonly #cleanupKeys = new Map<string, CleanupKeys>()
  #isStopped = false

  constructor(private readonly deps: LocalWriterDependencies) {
    const { ownFeed, settings, incarnation } = deps
    this.#dotGenerator = new DotGenerator(ownFeed, settings.name, incarnation)
    this.#lifetimes = new Lifetimes(settings.clock, (key) => this.#onLifetimeEnd(key))
  }

  /** The value of the own entry, unless it is a deletion or has expired. */
  get(channel: AnyChannel, key: string): unknown {
    const { ownFeed, lasting } = this.deps
    const entry = ownFeed.get(channel.name, key)
    if (!isLasting(channel, key)) return entry?.value

    if (entry !== undefined && entry.metadata?.ttl === undefined) return entry.value ?? undefined

    const visibleValue = lasting.valueOf(channel.name, key)
    if (entry !== undefined) return visibleValue && entry.value
    // The entry has left the feed if a wrong clock has hidden its value for a while.
    const isOwn =
      visibleValue?.expiry !== undefined && this.#dotGenerator.isThisServer(visibleValue.writer)
    return isOwn ? visibleValue.value : undefined
  }

  /** When the own entry of a key that is not lasting expires. */
  expiresAt(key: ChannelKey): number | undefined {
    return this.#lifetimes.expiresAt(key)
  }

  /** Publishes the entries of the last run again, with their times and stamps. */
  restore(): void {
    const { settings, store } = this.deps
    for (const { channel, publish } of settings.channels.values()) {
      // The entries of other channels stay on disk.
      for (const persisted of publish ? store.claimEntries(channel.name) : []) {
        if (isLasting(channel, persisted.key)) this.#restoreLasting(channel, persisted)
        else this.#restoreNonLasting(channel, persisted)
      }
    }
  }

  stop(): void {
    this.#isStopped = true
    this.#lifetimes.stop()
  }

  /**
   * Throws `limit-reached` if the key would be one too many. Returns the write to the disk, if the
   * entry belongs there.
   */
  set(
    channel: AnyChannel,
    key: string,
    value: unknown,
    options: WriteOptions,
  ): Promise<unknown> | undefined {
    const { settings, lasting, acks, store } = this.deps
    this.#assertCapacity(channel, key)

    const { kept = true, time = this.#nextTime(channel, key), ttlMs, signal } = options
    const isLastingKey = isLasting(channel, key)
    if (isLastingKey && ttlMs !== undefined) lasting.checkClocks()
    const metadata = isLastingKey ? this.#createWriteMetadata(channel, options) : undefined
    const entry = { value, time, metadata }

    let expiry: PersistedExpiry | undefined
    if (signal !== undefined) expiry = { kind: 'with-run' }
    else if (ttlMs !== undefined) {
      expiry = { kind: 'expires', expiresAt: settings.clock.wallMs() + ttlMs, ttlMs }
    }
    const diskWrite = store.persistEntry(channel, key, kept ? entry : undefined, expiry)

    // A lasting value carries its time to live, and every node ends it.
    this.#lifetimes.set({ channel: channel.name, key }, isLastingKey ? { signal } : options)
    if (isLastingKey) acks.onWrite()
    this.#publish(channel, key, entry)
    return diskWrite
  }

  /**
   * Withdraws the own entry, or deletes a lasting key on all nodes. Resolves with whether it was
   * set.
   */
  async withdraw(channel: AnyChannel, key: string, intent: WithdrawalIntent): Promise<boolean> {
    const { ownFeed, replica, lasting } = this.deps
    if (!isLasting(channel, key)) {
      const wasSet = ownFeed.hasValue(channel.name, key)
      if (wasSet) await this.#replaceEntry(channel, key, undefined)
      return wasSet
    }

    // A value that is only hidden gets a tombstone too, or a slow clock would show it again.
    const wasVisible = replica.states.get(channel.name)?.get(key) !== undefined
    const hasValue = lasting.winnerOf(channel.name, key)?.kind === 'value'
    if (hasValue) await this.#writeTombstone(channel, key, this.#nextTime(channel, key))
    else if (intent === 'deletion' && keyErrorMessage(channel, key) === undefined) {
      // On a full disk the result is still that there was no such key.
      await this.#writeTombstone(channel, key, this.#nextTime(channel, key))?.catch(
        ignoreWriteError,
      )
    }
    return wasVisible
  }

  /** Deletes the lasting values that were set with a signal, as its abort would. */
  deleteBoundValues(): void {
    for (const key of this.#lifetimes.keys()) {
      if (this.deps.lasting.canBeLasting(key)) this.#onLifetimeEnd(key)
    }
  }

  onUnsettled({ channel, key }: ChannelKey): void {
    this.#cleanupKeysOf(channel).unsettled.add(key)
  }

  /**
   * Deletes the values that were bound to an earlier run, and takes the entries of deleted and
   * expired keys out of the own feed. Call it now and then.
   */
  *cleanUp(): Work {
    const now = this.deps.settings.clock.now()
    const keys: ChannelKey[] = []
    for (const [channel, { unsettled, tombstoneSeenAt }] of this.#cleanupKeys) {
      for (const key of unsettled) keys.push({ channel, key })
      unsettled.clear()

      for (const [key, firstSeenAt] of tombstoneSeenAt) {
        if (now >= firstSeenAt + tombstoneInFeedMs) keys.push({ channel, key })
      }
    }

    for (const key of keys) {
      if (this.#isStopped) return
      const openChannel = this.deps.settings.channels.get(key.channel)
      if (openChannel?.publish === true && isLasting(openChannel.channel, key.key)) {
        this.#cleanUpKey(openChannel.channel, key.key, now)
      }
      yield
    }
  }

  #cleanupKeysOf(channel: string): CleanupKeys {
    let keys = this.#cleanupKeys.get(channel)
    if (keys === undefined) {
      keys = { unsettled: new Set(), tombstoneSeenAt: new Map() }
      this.#cleanupKeys.set(channel, keys)
    }
    return keys
  }

  #cleanUpKey(channel: AnyChannel, key: string, now: number): void {
    const { ownFeed, lasting } = this.deps
    const channelKey = { channel: channel.name, key }
    const { tombstoneSeenAt } = this.#cleanupKeysOf(channel.name)
    const firstSeenAt = tombstoneSeenAt.get(key) ?? now
    tombstoneSeenAt.delete(key)

    const winner = lasting.winnerOf(channel.name, key)
    if (winner?.kind === 'value') {
      if (winner.isBound && this.#dotGenerator.isEarlierIncarnation(winner.writer)) {
        this.#deleteWinningValue(channel, key)
      }
      // The register keeps a hidden value, so its entry can go. A signal still needs the entry.
      if (winner.isBound || lasting.valueOf(channel.name, key) !== undefined) return
    }

    const entry = ownFeed.get(channel.name, key)
    if (entry === undefined) return
    const isRecentTombstone =
      entry.value === null &&
      now < firstSeenAt + tombstoneInFeedMs &&
      lasting.isOwnEntryNewest(channelKey, entry)
    if (isRecentTombstone) tombstoneSeenAt.set(key, firstSeenAt)
    else this.#replaceEntry(channel, key, undefined)?.catch(ignoreWriteError)
  }

  #restoreNonLasting(channel: AnyChannel, { key, entry, expiry }: PersistedEntry): void {
    const { settings, store } = this.deps
    let ttlMs: number | undefined
    if (expiry?.kind === 'with-run') ttlMs = 0
    if (expiry?.kind === 'expires') {
      ttlMs = Math.min(expiry.ttlMs, expiry.expiresAt - settings.clock.wallMs())
    }

    if (ttlMs !== undefined && ttlMs <= 0) {
      store.persistEntry(channel, key, undefined)?.catch(ignoreWriteError)
      return
    }
    this.#lifetimes.set({ channel: channel.name, key }, { ttlMs })
    this.#publish(channel, key, entry)
  }

  #restoreLasting(channel: AnyChannel, { key, entry, expiry }: PersistedEntry): void {
    const { lasting, store } = this.deps
    this.#publish(channel, key, withExpiryTime(entry, expiry), { isLoose: true })
    if (expiry === undefined || !lasting.isOwnEntryNewest({ channel: channel.name, key })) return
    if (expiry.kind === 'with-run') return this.#deleteWinningValue(channel, key)
    if (entry.metadata !== undefined) return

    // Release 0.4 kept the time to live only beside the entry.
    const ttl = { ms: expiry.ttlMs, expiresAt: expiry.expiresAt }
    const upgradedEntry = {
      ...entry,
      metadata: { ...this.#dotGenerator.nextDot(channel.name), ttl, isBound: false },
    }
    store.persistEntry(channel, key, upgradedEntry, expiry)?.catch(ignoreWriteError)
    this.#publish(channel, key, upgradedEntry, { isLoose: true })
  }

  #assertCapacity(channel: AnyChannel, key: string): void {
    const { ownFeed, lasting, entryLimit } = this.deps
    if (isLasting(channel, key)) entryLimit.assertLastingCapacity(channel.name, key)
    if (entryLimit.isFarFromFull || ownFeed.hasValue(channel.name, key)) return
    entryLimit.assertCapacity(key, {
      isNewToCluster: lasting.winnerOf(channel.name, key) === undefined,
    })
  }

  /** A hybrid logical clock for each key: now, and later than all its known entries. */
  #nextTime(channel: AnyChannel, key: string): number {
    const { settings, replica } = this.deps
    return Math.max(settings.clock.wallMs(), replica.newestTime(channel.name, key) + 1)
  }

  #createWriteMetadata(channel: AnyChannel, { ttlMs, signal }: Lifetime): WriteMetadata {
    const { expiryClock } = this.deps.lasting
    const ttl =
      ttlMs === undefined ? undefined : { ms: ttlMs, expiresAt: expiryClock.expiresAtFor(ttlMs) }
    return { ttl, isBound: signal !== undefined, ...this.#dotGenerator.nextDot(channel.name) }
  }

  #onLifetimeEnd(channelKey: ChannelKey): void {
    const { settings, lasting } = this.deps
    const channel = settings.channels.get(channelKey.channel)?.channel
    if (channel === undefined) return

    if (!isLasting(channel, channelKey.key)) {
      this.#replaceEntry(channel, channelKey.key, undefined)?.catch(ignoreWriteError)
    } else if (lasting.isOwnEntryNewest(channelKey)) {
      this.#deleteWinningValue(channel, channelKey.key)
    }
  }

  /** The deletion has the next time after the value, so it defeats no later write. */
  #deleteWinningValue(channel: AnyChannel, key: string): void {
    const winner = this.deps.lasting.winnerOf(channel.name, key)
    if (winner?.kind === 'value') {
      this.#writeTombstone(channel, key, winner.time + 1)?.catch(ignoreWriteError)
    }
  }

  #writeTombstone(channel: AnyChannel, key: string, time: number): Promise<unknown> | undefined {
    const metadata = { ttl: undefined, isBound: false, ...this.#dotGenerator.tombstoneDot() }
    this.#cleanupKeysOf(channel.name).tombstoneSeenAt.delete(key)
    this.deps.acks.onWrite()
    return this.#replaceEntry(channel, key, { value: null, time, metadata })
  }

  /** Puts an entry without a lifetime, or none, in place of the own one. */
  #replaceEntry(
    channel: AnyChannel,
    key: string,
    entry: WrittenEntry | undefined,
  ): Promise<unknown> | undefined {
    const diskWrite = this.deps.store.persistEntry(channel, key, entry)
    this.#lifetimes.set({ channel: channel.name, key }, {})
    this.#publish(channel, key, entry)
    return diskWrite
  }

  #publish(
    channel: AnyChannel,
    key: string,
    entry: WrittenEntry | undefined,
    expiryOptions = { isLoose: false },
  ): void {
    const { replica, lasting, gossip } = this.deps
    replica.setOwnEntry(channel.name, key, entry)
    if (isLasting(channel, key)) {
      lasting.mergeOwnEntry({ channel: channel.name, key }, expiryOptions)
    }
    gossip.commitSoon()
  }
}
