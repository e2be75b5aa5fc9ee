/**
 * Tracks AstDB keys that disagree with the cluster, or with their lamps. Each such key is rechecked
 * with exponential backoff. A mismatch that persists is reported as a problem, unless it is
 * harmless.
 */
import type { Cancel } from '../../../engine/basics/abort.ts'
import type { Clock } from '../../../engine/basics/clock.ts'
import type { Problem, ProblemTracker } from '../problems.ts'

/**
 * Bounds of the backoff for rereading an AstDB key that has an unexpected value. The minimum allows
 * for FreePBX, which can write a key up to 20 ms after setting the key's lamp.
 */
const recheckDelayMs = { min: 25, max: 60_000 }
const problemAfterMs = 10_000

interface Mismatch {
  readonly since: number
  /**
   * The problem to report for this mismatched AstDB key. Undefined if the mismatch is harmless, or
   * has lasted less than `problemAfterMs`.
   */
  readonly problem: Problem | undefined
  readonly cancelRecheck: Cancel
}

export class MismatchTracker {
  readonly #mismatchesByKey = new Map<string, Mismatch>()

  constructor(
    readonly problems: ProblemTracker,
    readonly clock: Clock,
  ) {}

  ageMs(key: string): number {
    const now = this.clock.now()
    return now - (this.#mismatchesByKey.get(key)?.since ?? now)
  }

  /**
   * Records that an AstDB key disagrees with its lamp or with the cluster, and schedules `recheck`.
   * Pass no `problem` for a harmless mismatch, which is rechecked but never reported.
   */
  record(key: string, problem: Problem | undefined, recheck: () => void): void {
    const ageMs = this.ageMs(key)
    const isPersistent = ageMs >= problemAfterMs
    // A mismatch becomes a reported problem when a recheck finds that it has lasted
    // `problemAfterMs`. Cap the backoff so that a recheck is due at that moment, and the report is
    // not late.
    const maxMs = isPersistent ? recheckDelayMs.max : problemAfterMs - ageMs
    const delayMs = Math.max(Math.min(ageMs, maxMs), recheckDelayMs.min)

    this.#mismatchesByKey.get(key)?.cancelRecheck()
    this.#mismatchesByKey.set(key, {
      since: this.clock.now() - ageMs,
      problem: isPersistent ? problem : undefined,
      cancelRecheck: this.clock.after(delayMs, recheck),
    })
    if (isPersistent) this.#reportOldestProblem()
  }

  clear(key: string): void {
    const mismatch = this.#mismatchesByKey.get(key)
    if (mismatch === undefined) return

    mismatch.cancelRecheck()
    this.#mismatchesByKey.delete(key)
    if (mismatch.problem !== undefined) this.#reportOldestProblem()
  }

  clearAll(): void {
    for (const { cancelRecheck } of this.#mismatchesByKey.values()) cancelRecheck()
    this.#mismatchesByKey.clear()
    this.#reportOldestProblem()
  }

  #reportOldestProblem(): void {
    const [oldest] = [...this.#mismatchesByKey.values()].flatMap(({ problem }) => problem ?? [])
    if (oldest === undefined) this.problems.clear('astdb-mismatch')
    else this.problems.raise('astdb-mismatch', oldest)
  }
}
