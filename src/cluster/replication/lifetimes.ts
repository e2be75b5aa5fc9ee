/** Own entries that are withdrawn by themselves: after a time, or with a signal. */
import type { Cancel, Clock } from '../environment.ts'
import { idOf, type Key } from '../feed/segment.ts'

export interface Lifetime {
  readonly ttlMs?: number | undefined
  readonly signal?: AbortSignal | undefined
}

interface Running {
  readonly key: Key
  /** Milliseconds since 1970. */
  readonly expiresAt: number | undefined
  readonly cancel: Cancel
}

export class Lifetimes {
  readonly #running = new Map<string, Running>()

  /** `onEnd` is called from a timer or a signal. */
  constructor(
    private readonly clock: Clock,
    private readonly onEnd: (key: Key) => void,
  ) {}

  keys(): Key[] {
    return Array.from(this.#running.values(), ({ key }) => key)
  }

  expiresAt(key: Key): number | undefined {
    return this.#running.size === 0 ? undefined : this.#running.get(idOf(key))?.expiresAt
  }

  /** Replaces the lifetime of a key. An empty one has no end. */
  set(key: Key, { ttlMs, signal }: Lifetime): void {
    if (this.#running.size > 0) this.#running.get(idOf(key))?.cancel()
    if (ttlMs === undefined && signal === undefined) return

    const id = idOf(key)
    const end = (): void => {
      cancel()
      this.onEnd(key)
    }
    const cancelTimer = ttlMs === undefined ? undefined : this.clock.after(ttlMs, end)
    const cancel = (): void => {
      cancelTimer?.()
      signal?.removeEventListener('abort', end)
      this.#running.delete(id)
    }
    signal?.addEventListener('abort', end)

    const expiresAt = ttlMs === undefined ? undefined : Math.round(this.clock.wallMs() + ttlMs)
    this.#running.set(id, { key, expiresAt, cancel })
  }

  stop(): void {
    for (const { cancel } of this.#running.values()) cancel()
  }
}
