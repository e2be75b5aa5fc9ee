/** Own entries that end by themselves: after a time, or with a signal. */
import { invalid } from '../../model/error.ts'
import { ttlMaxMs } from '../../model/registers.ts'
import type { Clock } from '../environment.ts'
import type { Expiry } from '../storage/node-store.ts'

export interface Lifetime {
  readonly ttlMs?: number | undefined
  readonly signal?: AbortSignal | undefined
}

/** What a signal stands for ends with the process. Throws `invalid-argument`. */
export function expiryOf({ ttlMs, signal }: Lifetime, clock: Clock): Expiry | undefined {
  if (ttlMs !== undefined && !(ttlMs > 0 && ttlMs <= ttlMaxMs))
    throw invalid(`ttlMs is ${ttlMs}: use 1 ms to 24 days`)
  if (signal !== undefined) return { endMs: 0, ttlMs: 0 }
  return ttlMs === undefined ? undefined : { endMs: clock.wallMs() + ttlMs, ttlMs }
}

/** How long a kept entry still has. */
export const remainingMs = ({ endMs, ttlMs }: Expiry, clock: Clock): number =>
  Math.max(0, Math.min(ttlMs, endMs - clock.wallMs()))

/** Waits for the end of entries. Only the lifetime that was given last counts for a key. */
export class Expiries {
  readonly #clock: Clock
  readonly #cancels = new Map<string, () => void>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /**
   * Calls `end` once, unless the key gets another lifetime before. An empty lifetime has no end.
   */
  watch(channel: string, key: string, { ttlMs, signal }: Lifetime = {}, end?: () => void): void {
    if (this.#cancels.size > 0) this.#cancels.get(`${channel}/${key}`)?.()
    if (ttlMs === undefined && signal === undefined) return
    const name = `${channel}/${key}`
    const finish = (): void => {
      cancel()
      end?.()
    }
    const cancelTimer = ttlMs === undefined ? undefined : this.#clock.after(ttlMs, finish)
    const cancel = (): void => {
      cancelTimer?.()
      signal?.removeEventListener('abort', finish)
      this.#cancels.delete(name)
    }
    signal?.addEventListener('abort', finish)
    this.#cancels.set(name, cancel)
  }

  close(): void {
    for (const cancel of this.#cancels.values()) cancel()
  }
}
