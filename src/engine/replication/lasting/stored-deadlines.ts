/**
 * Lets the deadline of a value with a long time to live survive restarts. Otherwise each restart
 * would begin a full time to live again, and frequent restarts would keep the value forever.
 *
 * The deadlines are stored on the _running clock_, which adds up the monotonic time of all
 * incarnations and stands still between them. It can only lag behind real time, so a deadline is
 * never early, whatever the wall clock says.
 */
import type { Expiry, ValueVersion } from '../../model/crdt/version.ts'
import type { Clock } from '../../basics/clock.ts'
import { channelKeyIdOf, type ChannelKey } from '../../feed/segment.ts'
import type { NodeStore, PersistedDeadline } from '../../storage/node-store.ts'

/** A shorter time to live fits between two restarts, and is not worth a second record. */
const minTtlMs = 86_400_000

/** A crash loses at most this much of the running clock. */
const saveIntervalMs = 3_600_000

export type DeadlineStore = Pick<
  NodeStore,
  'runningMs' | 'persistRunningMs' | 'claimDeadlines' | 'persistDeadline'
>

export class StoredDeadlines {
  readonly #deadlines = new Map<string, PersistedDeadline>()
  /** The running clock minus the monotonic clock. */
  readonly #offsetMs: number
  #savedAt: number

  constructor(
    private readonly store: DeadlineStore,
    private readonly clock: Clock,
  ) {
    this.#savedAt = clock.now()
    this.#offsetMs = store.runningMs - this.#savedAt
  }

  restore(channel: string): void {
    for (const [key, deadline] of this.store.claimDeadlines(channel)) {
      this.#deadlines.set(channelKeyIdOf({ channel, key }), deadline)
    }
  }

  /**
   * Stores the deadline of a value, unless an earlier one is stored for the same write. Returns the
   * deadline that applies, on the monotonic clock.
   */
  recordDeadline(
    key: ChannelKey,
    { time, writer, serial }: ValueVersion,
    { ttlMs, upperBoundAt }: Expiry,
  ): number {
    if (ttlMs < minTtlMs) {
      this.delete(key)
      return upperBoundAt
    }

    const id = channelKeyIdOf(key)
    const write = `${time} ${writer} ${serial}`
    const dueMs = Math.ceil(upperBoundAt + this.#offsetMs)
    const stored = this.#deadlines.get(id)
    if (stored?.write === write && stored.dueMs <= dueMs) return stored.dueMs - this.#offsetMs

    this.#deadlines.set(id, { write, dueMs })
    this.store.persistDeadline(key.channel, key.key, { write, dueMs })
    return upperBoundAt
  }

  delete(key: ChannelKey): void {
    const wasStored = this.#deadlines.size > 0 && this.#deadlines.delete(channelKeyIdOf(key))
    if (wasStored) this.store.persistDeadline(key.channel, key.key, undefined)
  }

  /** Call this once per heartbeat. */
  tick(): void {
    if (this.clock.now() >= this.#savedAt + saveIntervalMs) this.save()
  }

  save(): void {
    this.#savedAt = this.clock.now()
    if (this.#deadlines.size > 0) {
      this.store.persistRunningMs(Math.floor(this.#savedAt + this.#offsetMs))
    }
  }
}
