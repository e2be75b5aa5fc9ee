/**
 * The entries of this node: it gives them their time and stamp, publishes them, keeps them on disk,
 * and withdraws them when they end.
 */
import { hash } from 'node:crypto'
import { isLasting, type AnyChannel } from '../../model/channel.ts'
import { isHeld } from '../../model/cluster-state.ts'
import { digitsOf, stampOf, versionOf, type End, type Stamp } from '../../model/registers.ts'
import type { Clock } from '../environment.ts'
import { Expiries, remainingMs, type Lifetime } from './expiry.ts'
import { idOf, type Key, type Stored } from '../feed/segment.ts'
import type { Work } from '../event-queue.ts'
import type { OwnFeed } from '../feed/own-feed.ts'
import type { Lasting } from './lasting.ts'
import type { Replica } from './replica.ts'
import type { Gossip } from './gossip.ts'
import type { Expiry, KeptEntry, NodeStore } from '../storage/node-store.ts'

export interface WriteOptions extends Lifetime {
  readonly kept?: boolean | undefined
  readonly time?: number | undefined
}

/**
 * A deletion stays in the own feed for so long, which brings it to the live nodes. Later the
 * registers alone have it.
 */
const deletionMs = 60_000

export class Author {
  readonly #lasting: Lasting
  readonly #clock: Clock
  readonly #expiries: Expiries
  /** The last serial number in each channel. */
  readonly #serials = new Map<string, number>()
  /** The own deletions, the oldest first. */
  #deletions: { readonly at: number; readonly keys: readonly Key[] }[] = []
  /** The writers of this run, by what they are derived from. */
  readonly #writers = new Map<string, string>()
  #incarnation = 0
  #isStopped = false

  constructor(
    readonly settings: {
      readonly name: string
      readonly clock: Clock
      readonly channels: ReadonlyMap<
        string,
        { readonly channel: AnyChannel; readonly publish: boolean }
      >
    },
    readonly own: OwnFeed,
    readonly replica: Replica,
    lasting: Lasting,
    readonly gossip: Gossip,
    readonly store: NodeStore,
  ) {
    ;[this.#lasting, this.#clock, this.#expiries] = [
      lasting,
      settings.clock,
      new Expiries(settings.clock),
    ]
  }

  /** Publishes the entries of the last run again, with their times and stamps. */
  restore(incarnation: number): void {
    this.#incarnation = incarnation
    const { channels } = this.settings
    for (const kept of this.store.takeEntries(
      (channel) => channels.get(channel)?.publish === true,
    )) {
      const [{ channel }, { key, entry, expiry }] = [channels.get(kept.channel)!, kept]
      const ttlMs = expiry && remainingMs(expiry, this.#clock)
      if (isLasting(channel, key)) this.#restoreLasting(channel, kept)
      else if (ttlMs === 0) this.#remove(channel, key)
      else this.#write(channel, key, entry, { ttlMs })
    }
  }

  #restoreLasting(channel: AnyChannel, { key, entry, expiry }: KeptEntry): void {
    // A value with a signal must not pass for expired: other nodes still show it, and need the
    // deletion.
    const endMs = expiry?.ttlMs === 0 ? undefined : expiry?.endMs
    const endOf = (ttlMs: number): End =>
      this.#lasting.endOnDisk(endMs ?? this.#clock.wallMs() + ttlMs, ttlMs)
    this.#write(channel, key, entry, {}, endOf)
    if (expiry === undefined || !this.#isNewest(channel, key)) return
    if (expiry.ttlMs === 0) return this.#end(channel, key)
    if (entry.length > 2) return
    // Release 0.4 kept the lifetime only beside the entry.
    const stamped: Stored = [entry[0], entry[1], ...this.#stamp(channel, expiry.ttlMs, false)]
    this.#write(channel, key, stamped, {}, endOf)
    this.store.keepEntry(channel, key, stamped, expiry).catch(ignore)
  }

  stop(): void {
    this.#isStopped = true
    this.#expiries.close()
  }

  /** Resolves when the entry is on disk, if it belongs there. */
  set(
    channel: AnyChannel,
    key: string,
    value: unknown,
    options: WriteOptions,
    expiry?: Expiry,
  ): Promise<void> | undefined {
    const { kept = true, time = this.#nextTime(channel, key), ttlMs = 0, signal } = options
    const isLastingKey = isLasting(channel, key)
    const entry: Stored = isLastingKey
      ? [value, time, ...this.#stamp(channel, ttlMs, signal !== undefined)]
      : [value, time]
    // Listeners can write the key again, so the disk comes first.
    const written = this.store.keeps(channel, key)
      ? this.store.keepEntry(channel, key, kept ? entry : undefined, expiry)
      : undefined
    this.#write(channel, key, entry, isLastingKey ? { signal } : options)
    return written
  }

  /** The value of the own entry, unless it is a deletion or has expired. */
  get(channel: AnyChannel, key: string): unknown {
    const [value, , , , ttlMs = 0] = this.own.get(channel.name, key) ?? []
    if (!isLasting(channel, key)) return value
    return ttlMs > 0 && this.replica.states.get(channel.name)!.get(key) === undefined
      ? undefined
      : (value ?? undefined)
  }

  /**
   * Withdraws the own entry, or deletes a lasting key on all nodes. Returns whether there was a
   * value.
   */
  async withdraw(channel: AnyChannel, key: string, time?: number): Promise<boolean> {
    const isLastingKey = isLasting(channel, key)
    if (
      (isLastingKey
        ? this.replica.states.get(channel.name)!.get(key)
        : this.own.get(channel.name, key)) === undefined
    )
      return false
    const entry: Stored | undefined = isLastingKey
      ? [null, time ?? this.#nextTime(channel, key), this.#writerId, 0]
      : undefined
    const written = this.store.keepEntry(channel, key, entry)
    this.#write(channel, key, entry)
    await written
    return true
  }

  /**
   * Withdraws the own entries of lasting keys that have no value any more, and deletes what was
   * bound to an earlier run. Call it now and then.
   */
  *tidy(): Work {
    const [{ touched }, now] = [this.#lasting, this.#clock.now()]
    const [keys, deleted]: [Key[], Key[]] = [[...touched.values()], []]
    const old = this.#deletions
      .filter(({ at }) => now >= at + deletionMs)
      .flatMap((each) => each.keys)
    this.#deletions = [
      ...this.#deletions.filter(({ at }) => now < at + deletionMs),
      { at: now, keys: deleted },
    ]
    touched.clear()
    for (const [index, { channel: name, key }] of [...keys, ...old].entries()) {
      if (this.#isStopped) return
      const state = this.replica.states.get(name)!
      const { channel } = state
      const { isBound = false, writer = '' } = state.newest(key) ?? {}
      const isOrphan =
        isBound &&
        writer.startsWith(this.#serverId) &&
        ![...this.#writers.values()].includes(writer)
      if (isOrphan && this.settings.channels.get(name)!.publish) this.#end(channel, key)
      if (state.get(key) !== undefined || !isLasting(channel, key)) continue
      const [value] = this.own.get(name, key) ?? []
      if (value === null && index < keys.length && this.#isNewest(channel, key))
        deleted.push({ channel: name, key })
      else if (value !== undefined) this.#remove(channel, key)
      yield
    }
  }

  /** Now, and later than all known entries of the key. */
  #nextTime(channel: AnyChannel, key: string): number {
    return Math.max(this.#clock.wallMs(), this.replica.newestTime(channel.name, key) + 1)
  }

  #stamp({ name }: AnyChannel, ttlMs: number, isBound: boolean): Stamp {
    const [writer, serial] = [this.#writerId, (this.#serials.get(name) ?? 0) + 1]
    this.#serials.set(name, serial)
    return stampOf({ writer, serial, ttlMs, isBound })
  }

  /** The same in each run of this server, and another one on the other server of a pair. */
  get #serverId(): string {
    return digitsOf(this.own.entity) + hash('sha1', this.settings.name, 'base64url').slice(0, 3)
  }

  /**
   * No dot is given twice: not by a restored disk, and not by a machine that has noticed its return
   * to a snapshot.
   */
  get #writerId(): string {
    const { peer, entity, continuedAfter } = this.own
    const of = `${peer} ${entity} ${this.#incarnation} ${continuedAfter}`
    if (!this.#writers.has(of))
      this.#writers.set(of, this.#serverId + hash('sha1', of, 'base64url').slice(0, 8))
    return this.#writers.get(of)!
  }

  #isNewest({ name }: AnyChannel, key: string): boolean {
    const { registers } = this.replica.states.get(name)!
    return registers.get(key).some((version) => isHeld(this.own, name, key, version))
  }

  /** Publishes an entry, or withdraws it with undefined. */
  #write(
    channel: AnyChannel,
    key: string,
    entry: Stored | undefined,
    lifetime?: Lifetime,
    endOf?: (ttlMs: number) => End,
  ): void {
    const [{ name }, lasting] = [channel, this.#lasting]
    this.#expiries.watch(
      name,
      key,
      lifetime,
      () => (!isLasting(channel, key) || this.#isNewest(channel, key)) && this.#end(channel, key),
    )
    if (!isLasting(channel, key)) return this.#publish(name, key, entry)
    if (entry !== undefined) {
      const version = versionOf(
        key,
        this.own.entity,
        entry,
        endOf ?? ((ttlMs) => lasting.endIn(ttlMs, ttlMs, false)),
      )
      // A loser is withdrawn if the key has no value.
      if (!lasting.add(name, key, version))
        lasting.touched.set(idOf({ channel: name, key }), { channel: name, key })
    }
    this.#publish(name, key, entry)
    lasting.keep(name, key)
  }

  /** The deletion of a lasting value has the next time after it, so it defeats no later write. */
  #end(channel: AnyChannel, key: string): void {
    this.withdraw(
      channel,
      key,
      (this.replica.states.get(channel.name)!.newest(key)?.time ?? 0) + 1,
    ).catch(ignore)
  }

  /** Takes an entry out of the own feed and off the disk. A lasting key keeps its state. */
  #remove(channel: AnyChannel, key: string): void {
    this.store.keepEntry(channel, key, undefined).catch(ignore)
    if (this.own.get(channel.name, key) !== undefined) this.#write(channel, key, undefined)
  }

  #publish(channel: string, key: string, entry: Stored | undefined): void {
    this.replica.setOwn(channel, key, entry)
    this.gossip.commitSoon()
  }
}

/** The node reports the trouble with its disk, and tries again. */
const ignore = (): void => {}
