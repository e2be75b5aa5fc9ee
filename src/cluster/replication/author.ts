/**
 * The entries of this node. The author gives them their time and stamp, publishes them, keeps them
 * on disk, and withdraws them when their lifetime is over.
 */
import { isLasting, keyFaultOf, type AnyChannel } from '../../model/channel.ts'
import type { Stamp, Written } from '../../model/crdt/version.ts'
import type { Work } from '../event-queue.ts'
import type { OwnFeed } from '../feed/own-feed.ts'
import type { Key } from '../feed/segment.ts'
import type { Settings } from '../options.ts'
import {
  reportedElsewhere,
  type KeptEnd,
  type KeptEntry,
  type NodeStore,
} from '../storage/node-store.ts'
import type { EntryLimit } from './entry-limit.ts'
import type { Gossip } from './gossip.ts'
import { withExpiryTime } from './lasting/compat-0.5.ts'
import type { LastingValues } from './lasting/lasting-values.ts'
import { Stamper } from './lasting/stamper.ts'
import { Lifetimes, type Lifetime } from './lifetimes.ts'
import type { Replica } from './replica.ts'
import type { Receipts } from './sync/receipts.ts'

/** A tombstone stays in the own feed for this time, which brings it to the live nodes. */
const deletionMs = 60_000

export interface WriteOptions extends Lifetime {
  readonly kept?: boolean | undefined
  readonly time?: number | undefined
}

/**
 * A deletion that a user asks for also defeats earlier writes that this node has not seen yet. A
 * clean-up removes only what it has.
 */
export type Intent = 'deletion' | 'clean-up'

export interface AuthorParts {
  readonly settings: Pick<Settings, 'name' | 'clock' | 'channels'>
  readonly own: OwnFeed
  readonly incarnation: number
  readonly replica: Replica
  readonly lasting: LastingValues
  readonly entryLimit: EntryLimit
  readonly gossip: Pick<Gossip, 'commitSoon'>
  readonly receipts: Pick<Receipts, 'onWrite'>
  readonly store: Pick<NodeStore, 'takeEntries' | 'keepEntry'>
}

/** The lasting keys of one channel that `tidy` still has to handle. */
interface UntidyKeys {
  /** Keys that have lost their value or got a bound one since the last call of `tidy`. */
  readonly unsettled: Set<string>
  /** When each own deletion in the feed was first seen by `tidy`. */
  readonly deletions: Map<string, number>
}

export class Author {
  readonly #stamper: Stamper
  readonly #lifetimes: Lifetimes
  /** By channel, because a single map would have to join channel and key for each look-up. */
  readonly #untidy = new Map<string, UntidyKeys>()
  #isStopped = false

  constructor(private readonly parts: AuthorParts) {
    const { own, settings, incarnation } = parts
    this.#stamper = new Stamper(own, settings.name, incarnation)
    this.#lifetimes = new Lifetimes(settings.clock, (key) => this.#onLifetimeOver(key))
  }

  /** The value of the own entry, unless it is a deletion or has expired. */
  get(channel: AnyChannel, key: string): unknown {
    const { own, lasting } = this.parts
    const entry = own.get(channel.name, key)
    if (!isLasting(channel, key)) return entry?.value

    if (entry !== undefined && entry.stamp?.ttl === undefined) return entry.value ?? undefined

    const shown = lasting.valueOf(channel.name, key)
    if (entry !== undefined) return shown && entry.value
    // The entry has left the feed if a wrong clock has hidden its value for a while.
    const isOwn = shown?.expiry !== undefined && this.#stamper.isThisServer(shown.writer)
    return isOwn ? shown.value : undefined
  }

  /** When the own entry of a key that is not lasting expires. */
  expiresAt(key: Key): number | undefined {
    return this.#lifetimes.expiresAt(key)
  }

  /** Publishes the entries of the last run again, with their times and stamps. */
  restore(): void {
    const { settings, store } = this.parts
    for (const { channel, publish } of settings.channels.values()) {
      // The entries of other channels stay on disk.
      for (const kept of publish ? store.takeEntries(channel.name) : []) {
        if (isLasting(channel, kept.key)) this.#restoreLasting(channel, kept)
        else this.#restorePlain(channel, kept)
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
    const { settings, lasting, receipts, store } = this.parts
    this.#assertCapacity(channel, key)

    const { kept = true, time = this.#nextTime(channel, key), ttlMs, signal } = options
    const isLastingKey = isLasting(channel, key)
    if (isLastingKey && ttlMs !== undefined) lasting.checkClocks()
    const stamp = isLastingKey ? this.#stamp(channel, options) : undefined
    const entry = { value, time, stamp }

    let end: KeptEnd | undefined
    if (signal !== undefined) end = { kind: 'with-run' }
    else if (ttlMs !== undefined) {
      end = { kind: 'expires', expiresAt: settings.clock.wallMs() + ttlMs, ttlMs }
    }
    const written = store.keepEntry(channel, key, kept ? entry : undefined, end)

    // A lasting value carries its time to live, and every node ends it.
    this.#lifetimes.set({ channel: channel.name, key }, isLastingKey ? { signal } : options)
    if (isLastingKey) receipts.onWrite()
    this.#publish(channel, key, entry)
    return written
  }

  /**
   * Withdraws the own entry, or deletes a lasting key on all nodes. Resolves with whether it was
   * set.
   */
  async withdraw(channel: AnyChannel, key: string, intent: Intent): Promise<boolean> {
    const { own, replica, lasting } = this.parts
    if (!isLasting(channel, key)) {
      const wasSet = own.hasValue(channel.name, key)
      if (wasSet) await this.#replace(channel, key, undefined)
      return wasSet
    }

    // A value that is only hidden gets a tombstone too, or a slow clock would show it again.
    const wasShown = replica.states.get(channel.name)?.get(key) !== undefined
    const hasValue = lasting.winnerOf(channel.name, key)?.kind === 'value'
    if (hasValue) await this.#delete(channel, key, this.#nextTime(channel, key))
    else if (intent === 'deletion' && keyFaultOf(channel, key) === undefined) {
      // On a full disk the result is still that there was no such key.
      await this.#delete(channel, key, this.#nextTime(channel, key))?.catch(reportedElsewhere)
    }
    return wasShown
  }

  /** Deletes the lasting values that were set with a signal, as its abort would. */
  endBoundValues(): void {
    for (const key of this.#lifetimes.keys()) {
      if (this.parts.lasting.concerns(key)) this.#onLifetimeOver(key)
    }
  }

  onUnsettled({ channel, key }: Key): void {
    this.#untidyKeysOf(channel).unsettled.add(key)
  }

  /**
   * Deletes the values that were bound to an earlier run, and takes the entries of deleted and
   * expired keys out of the own feed. Call it now and then.
   */
  *tidy(): Work {
    const now = this.parts.settings.clock.now()
    const keys: Key[] = []
    for (const [channel, { unsettled, deletions }] of this.#untidy) {
      for (const key of unsettled) keys.push({ channel, key })
      unsettled.clear()

      for (const [key, since] of deletions) {
        if (now >= since + deletionMs) keys.push({ channel, key })
      }
    }

    for (const key of keys) {
      if (this.#isStopped) return
      const open = this.parts.settings.channels.get(key.channel)
      if (open?.publish === true && isLasting(open.channel, key.key)) {
        this.#tidyKey(open.channel, key.key, now)
      }
      yield
    }
  }

  #untidyKeysOf(channel: string): UntidyKeys {
    let keys = this.#untidy.get(channel)
    if (keys === undefined) {
      keys = { unsettled: new Set(), deletions: new Map() }
      this.#untidy.set(channel, keys)
    }
    return keys
  }

  #tidyKey(channel: AnyChannel, key: string, now: number): void {
    const { own, lasting } = this.parts
    const where = { channel: channel.name, key }
    const { deletions } = this.#untidyKeysOf(channel.name)
    const since = deletions.get(key) ?? now
    deletions.delete(key)

    const winner = lasting.winnerOf(channel.name, key)
    if (winner?.kind === 'value') {
      if (winner.isBound && this.#stamper.isEarlierRun(winner.writer)) this.#endValue(channel, key)
      // The register keeps a hidden value, so its entry can go. A signal still needs the entry.
      if (winner.isBound || lasting.valueOf(channel.name, key) !== undefined) return
    }

    const entry = own.get(channel.name, key)
    if (entry === undefined) return
    const isNews =
      entry.value === null && now < since + deletionMs && lasting.isOwnNewest(where, entry)
    if (isNews) deletions.set(key, since)
    else this.#replace(channel, key, undefined)?.catch(reportedElsewhere)
  }

  #restorePlain(channel: AnyChannel, { key, entry, end }: KeptEntry): void {
    const { settings, store } = this.parts
    let ttlMs: number | undefined
    if (end?.kind === 'with-run') ttlMs = 0
    if (end?.kind === 'expires') {
      ttlMs = Math.min(end.ttlMs, end.expiresAt - settings.clock.wallMs())
    }

    if (ttlMs !== undefined && ttlMs <= 0) {
      store.keepEntry(channel, key, undefined)?.catch(reportedElsewhere)
      return
    }
    this.#lifetimes.set({ channel: channel.name, key }, { ttlMs })
    this.#publish(channel, key, entry)
  }

  #restoreLasting(channel: AnyChannel, { key, entry, end }: KeptEntry): void {
    const { lasting, store } = this.parts
    this.#publish(channel, key, withExpiryTime(entry, end), { isLoose: true })
    if (end === undefined || !lasting.isOwnNewest({ channel: channel.name, key })) return
    if (end.kind === 'with-run') return this.#endValue(channel, key)
    if (entry.stamp !== undefined) return

    // Release 0.4 kept the time to live only beside the entry.
    const ttl = { ms: end.ttlMs, expiresAt: end.expiresAt }
    const stamped = {
      ...entry,
      stamp: { ...this.#stamper.nextDot(channel.name), ttl, isBound: false },
    }
    store.keepEntry(channel, key, stamped, end)?.catch(reportedElsewhere)
    this.#publish(channel, key, stamped, { isLoose: true })
  }

  #assertCapacity(channel: AnyChannel, key: string): void {
    const { own, lasting, entryLimit } = this.parts
    if (isLasting(channel, key)) entryLimit.assertLastingCapacity(channel.name, key)
    if (entryLimit.isFarFromFull || own.hasValue(channel.name, key)) return
    entryLimit.assertCapacity(key, {
      isNewToCluster: lasting.winnerOf(channel.name, key) === undefined,
    })
  }

  /** A hybrid logical clock for each key: now, and later than all its known entries. */
  #nextTime(channel: AnyChannel, key: string): number {
    const { settings, replica } = this.parts
    return Math.max(settings.clock.wallMs(), replica.newestTime(channel.name, key) + 1)
  }

  #stamp(channel: AnyChannel, { ttlMs, signal }: Lifetime): Stamp {
    const { expiryClock } = this.parts.lasting
    const ttl =
      ttlMs === undefined ? undefined : { ms: ttlMs, expiresAt: expiryClock.expiresAtFor(ttlMs) }
    return { ttl, isBound: signal !== undefined, ...this.#stamper.nextDot(channel.name) }
  }

  #onLifetimeOver(where: Key): void {
    const { settings, lasting } = this.parts
    const channel = settings.channels.get(where.channel)?.channel
    if (channel === undefined) return

    if (!isLasting(channel, where.key)) {
      this.#replace(channel, where.key, undefined)?.catch(reportedElsewhere)
    } else if (lasting.isOwnNewest(where)) this.#endValue(channel, where.key)
  }

  /** The deletion has the next time after the value, so it defeats no later write. */
  #endValue(channel: AnyChannel, key: string): void {
    const winner = this.parts.lasting.winnerOf(channel.name, key)
    if (winner?.kind === 'value') {
      this.#delete(channel, key, winner.time + 1)?.catch(reportedElsewhere)
    }
  }

  #delete(channel: AnyChannel, key: string, time: number): Promise<unknown> | undefined {
    const stamp = { ttl: undefined, isBound: false, ...this.#stamper.deletionDot() }
    this.#untidyKeysOf(channel.name).deletions.delete(key)
    this.parts.receipts.onWrite()
    return this.#replace(channel, key, { value: null, time, stamp })
  }

  /** Puts an entry without a lifetime, or none, in place of the own one. */
  #replace(
    channel: AnyChannel,
    key: string,
    entry: Written | undefined,
  ): Promise<unknown> | undefined {
    const written = this.parts.store.keepEntry(channel, key, entry)
    this.#lifetimes.set({ channel: channel.name, key }, {})
    this.#publish(channel, key, entry)
    return written
  }

  #publish(
    channel: AnyChannel,
    key: string,
    entry: Written | undefined,
    age = { isLoose: false },
  ): void {
    const { replica, lasting, gossip } = this.parts
    replica.setOwn(channel.name, key, entry)
    if (isLasting(channel, key)) lasting.mergeOwn({ channel: channel.name, key }, age)
    gossip.commitSoon()
  }
}
