/**
 * The lasting values of a node, of all channels that it hears of. They outlive their server,
 * because every node merges them into its registers. It keeps them on disk, hides them when they
 * expire, and forgets the oldest deletions.
 */
import { isLasting, isPersistent, type AnyChannel } from '../../model/channel.ts'
import { ClusterState, isHeld, type StateHandlers } from '../../model/cluster-state.ts'
import type { EntityId } from '../../model/entity-id.ts'
import { nameFault } from '../../model/name.ts'
import {
  Registers,
  stampOf,
  ttlMaxMs,
  versionOf,
  type End,
  type Range,
  type Version,
} from '../../model/registers.ts'
import type { Cancel, Clock } from '../environment.ts'
import type { Work } from '../event-queue.ts'
import type { Feed } from '../feed/feed.ts'
import { idOf, type Key } from '../feed/segment.ts'
import type { KeptVersion, NodeStore } from '../storage/node-store.ts'

/** Of more deleted and expired keys than this in a channel, the oldest ones are forgotten. */
export const deletionsMax = 10_000
/** Each node has at most 16 channels, and they need not be the same. */
const channelsMax = 256
/** On disk, the time of a version that has expired: for certain, or by an estimate. */
const expiredMs = { certain: 0, estimated: 1 }

export class Lasting {
  /** Of the channels of this node. */
  readonly states: ReadonlyMap<string, ClusterState>
  /** Also of channels that it only relays. */
  readonly registers: Map<string, Registers> = new Map()
  /**
   * The keys that have lost their value or got a bound one, for the author to look at. It clears
   * the map.
   */
  readonly touched: Map<string, Key> = new Map()
  /** Of each channel, the versions that have expired for certain, by key. */
  readonly #expired = new Map<string, Map<string, Version>>()
  readonly #timers = new Map<string, Cancel>()
  #wallOffsetMs = 0
  #isStopped = false

  constructor(
    channels: readonly AnyChannel[],
    handlers: StateHandlers,
    readonly own: Feed,
    readonly store: Pick<NodeStore, 'keepVersions' | 'keepRange' | 'takeVersions' | 'takeRanges'>,
    readonly clock: Clock,
  ) {
    const now = (): number => clock.now()
    this.states = new Map(
      channels.map((channel) => [
        channel.name,
        new ClusterState(channel, this.of(channel.name)!, now, handlers),
      ]),
    )
  }

  /** Undefined for a malformed name, or one too many. */
  of(channel: string): Registers | undefined {
    if (
      !this.registers.has(channel) &&
      this.registers.size < channelsMax &&
      nameFault(channel, 64) === undefined
    ) {
      this.registers.set(channel, new Registers())
      this.#expired.set(channel, new Map())
    }
    return this.registers.get(channel)
  }

  /** Reads the disk. */
  restore(): void {
    for (const [name, { channel, registers }] of this.states) {
      for (const range of this.store.takeRanges(name)) registers.retire(range).next()
      if ((channel.persistent ?? false) !== false)
        registers.onRange = (range, isKept) => this.store.keepRange(name, range, isKept)
      for (const [key, versions] of this.store.takeVersions(name)) {
        const isKept = versions.map(([value, time, entity, stamp = [], endMs = 0]) =>
          this.add(
            name,
            key,
            versionOf(key, entity, [value, time, ...stamp], (ttlMs) =>
              this.endOnDisk(endMs, ttlMs),
            ),
          ),
        )
        if (isKept.includes(false)) this.keep(name, key)
        this.states.get(name)!.renew(key, versions[0]![2])
      }
    }
  }

  stop(): void {
    this.#isStopped = true
    for (const cancel of this.#timers.values()) cancel()
  }

  /**
   * The wall clock alone tells how long this node was off. A neighbour that knows better corrects
   * the estimate.
   */
  endOnDisk(endMs: number, ttlMs: number): End {
    return endMs === expiredMs.certain
      ? { at: 0 }
      : this.endIn(endMs - this.clock.wallMs(), ttlMs, true)
  }

  endIn(remainingMs: number, ttlMs: number, isEstimate: boolean): End {
    const [now, longestMs] = [this.clock.now(), Math.min(ttlMs, ttlMaxMs)]
    const at = now + Math.max(0, Math.min(remainingMs, longestMs))
    return isEstimate ? { at, latestAt: now + longestMs } : { at }
  }

  /** The end of a version by the wall clock. It stays the same until that clock is set. */
  wallMsOf({ at }: End): number {
    const offsetMs = this.clock.wallMs() - this.clock.now()
    if (Math.abs(offsetMs - this.#wallOffsetMs) > 100) this.#wallOffsetMs = offsetMs
    return Math.round(at + this.#wallOffsetMs)
  }

  /**
   * Whether the entries of a key can be lasting. Of a channel that this node lacks, only their
   * stamps tell.
   */
  concerns({ channel, key }: Key): boolean {
    const state = this.states.get(channel)
    return state === undefined || isLasting(state.channel, key)
  }

  /**
   * Merges the entry that a feed has of a key. Gossip brings it when it is written, and a sync at
   * any time before it expires.
   */
  absorb(feed: Feed, { channel, key }: Key, isNew: boolean): boolean {
    const stored = feed.get(channel, key)
    if (
      stored === undefined ||
      feed.entity === '' ||
      (stored.length === 2 && !this.states.has(channel))
    )
      return false
    const endOf = (ttlMs: number): End => {
      const remainingMs = stored[1] + ttlMs - this.clock.wallMs()
      return this.endIn(isNew || remainingMs <= 0 ? ttlMs : remainingMs, ttlMs, !isNew)
    }
    if (!this.add(channel, key, versionOf(key, feed.entity, stored, endOf))) return false
    this.keep(channel, key)
    return true
  }

  /** Merges a version that is in no feed here, and shows the result. */
  merge(channel: string, key: string, version: Version): boolean {
    if (!this.add(channel, key, version)) return false
    this.#show(channel, key, version.entity)
    return true
  }

  /** Returns whether the key has changed. The caller then keeps and shows it. */
  add(channel: string, key: string, version: Version): boolean {
    const registers = this.#isStopped || nameFault(key) !== undefined ? undefined : this.of(channel)
    if (registers?.add(key, version) !== true) return false
    this.#watch(channel, key)
    return true
  }

  /** Yields true for each key that loses a version. */
  *retire(channel: string, range: Range): Generator<true> {
    for (const key of (this.#isStopped ? undefined : this.of(channel)?.retire(range)) ?? []) {
      if (this.#isStopped) return
      this.#watch(channel, key)
      this.#show(channel, key, this.own.entity)
      yield true
    }
  }

  /** Forgets the oldest deletions above the limit. Call it now and then. */
  *tidy(count: number = deletionsMax): Work {
    for (const [channel, registers] of this.registers) {
      for (const range of registers.surplus(this.#expired.get(channel)!, count))
        for (const _ of this.retire(channel, range)) yield
    }
  }

  /**
   * Writes the versions of a key to the disk, unless the own entry is the only one: that is there
   * already.
   */
  keep(channel: string, key: string): void {
    const state = this.states.get(channel)
    if (state === undefined || this.#isStopped || !isPersistent(state.channel, key)) return
    const versions = state.registers.get(key)
    const isOwn =
      versions.length === 1 &&
      versions[0]!.entity === this.own.entity &&
      isHeld(this.own, channel, key, versions[0]!)
    this.store.keepVersions(
      channel,
      key,
      isOwn ? [] : versions.map((version) => this.#onDisk(version)),
    )
  }

  #onDisk(version: Version): KeptVersion {
    const { value, time, entity, end } = version
    if (end === undefined) return [value, time, entity, stampOf(version)]
    const overMs = expiredMs[end.latestAt === undefined ? 'certain' : 'estimated']
    return [
      value,
      time,
      entity,
      stampOf(version),
      end.at <= this.clock.now() ? overMs : this.wallMsOf(end),
    ]
  }

  #show(channel: string, key: string, by: EntityId): void {
    this.keep(channel, key)
    this.states.get(channel)?.renew(key, by)
  }

  /** Notes what is over, and sets the timer of a key to its next end. */
  #watch(channel: string, key: string): void {
    const [id, versions] = [idOf({ channel, key }), this.registers.get(channel)!.get(key)]
    this.#timers.get(id)?.()
    this.#timers.delete(id)
    const now = versions.some(({ end }) => end !== undefined) ? this.clock.now() : 0
    const isShown = ({ value, end, isBound }: Version): boolean =>
      value !== null && !isBound && (end === undefined || now < end.at)
    if (!versions.some(isShown) && this.states.has(channel)) this.touched.set(id, { channel, key })
    this.#expired.get(channel)!.delete(key)
    let dueAt = Number.POSITIVE_INFINITY
    for (const version of versions) {
      const { at = Number.POSITIVE_INFINITY, latestAt } = version.end ?? {}
      if (now >= at && latestAt === undefined) this.#expired.get(channel)!.set(key, version)
      else dueAt = Math.min(dueAt, now < at ? at : latestAt!)
    }
    if (Number.isFinite(dueAt))
      this.#timers.set(
        id,
        this.clock.after(Math.ceil(dueAt - now), () => this.#expire(channel, key)),
      )
  }

  #expire(channel: string, key: string): void {
    const [registers, now] = [this.registers.get(channel)!, this.clock.now()]
    const versions = registers.get(key)
    for (const version of versions)
      if (now >= (version.end?.latestAt ?? Infinity))
        registers.add(key, { ...version, end: { at: 0 } })
    this.#watch(channel, key)
    this.#show(channel, key, versions[0]!.entity)
  }
}
