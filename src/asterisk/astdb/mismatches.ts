/**
 * AstDB keys that disagree with their lamp or with the cluster. Each is checked again with
 * exponential back-off, and becomes a problem if it persists.
 */
import type { Cancel, Clock } from '../../cluster/environment.ts'
import type { Problem, Problems } from '../problems.ts'

/** FreePBX writes a key up to 20 ms after its lamp. */
const recheckMs = { min: 25, max: 60_000 }
const problemAfterMs = 10_000

interface Mismatch {
  readonly since: number
  /** Undefined while the mismatch is young, or if it is harmless. */
  readonly problem: Problem | undefined
  readonly cancelRecheck: Cancel
}

export class Mismatches {
  readonly #open = new Map<string, Mismatch>()

  constructor(
    readonly problems: Problems,
    readonly clock: Clock,
  ) {}

  ageMs(key: string): number {
    const now = this.clock.now()
    return now - (this.#open.get(key)?.since ?? now)
  }

  /** A check has found a mismatch. Without a problem, it is harmless. */
  record(key: string, problem: Problem | undefined, recheck: () => void): void {
    const ageMs = this.ageMs(key)
    const isPersistent = ageMs >= problemAfterMs
    // One check falls on the moment at which the mismatch becomes a problem.
    const maxMs = isPersistent ? recheckMs.max : problemAfterMs - ageMs
    const delayMs = Math.max(Math.min(ageMs, maxMs), recheckMs.min)

    this.#open.get(key)?.cancelRecheck()
    this.#open.set(key, {
      since: this.clock.now() - ageMs,
      problem: isPersistent ? problem : undefined,
      cancelRecheck: this.clock.after(delayMs, recheck),
    })
    if (isPersistent) this.#reportOldest()
  }

  clear(key: string): void {
    const mismatch = this.#open.get(key)
    if (mismatch === undefined) return

    mismatch.cancelRecheck()
    this.#open.delete(key)
    if (mismatch.problem !== undefined) this.#reportOldest()
  }

  clearAll(): void {
    for (const { cancelRecheck } of this.#open.values()) cancelRecheck()
    this.#open.clear()
    this.#reportOldest()
  }

  #reportOldest(): void {
    const [oldest] = [...this.#open.values()].flatMap(({ problem }) => problem ?? [])
    if (oldest === undefined) this.problems.clear('astdb-mismatch')
    else this.problems.raise('astdb-mismatch', oldest)
  }
}
