/**
 * AstDB keys that disagree with their lamp or with the cluster. Each is checked again with
 * exponential back-off, and becomes a problem if it persists.
 */
import type { Cancel, Clock } from '../../cluster/environment.ts'
import type { Problem, ProblemTracker } from '../problems.ts'

/** FreePBX writes a key up to 20 ms after its lamp. */
const recheckDelayMs = { min: 25, max: 60_000 }
const problemAfterMs = 10_000

interface Mismatch {
  readonly since: number
  /** Undefined while the mismatch is young, or if it is harmless. */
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

  /** A check has found a mismatch. Without a problem, it is harmless. */
  record(key: string, problem: Problem | undefined, recheck: () => void): void {
    const ageMs = this.ageMs(key)
    const isPersistent = ageMs >= problemAfterMs
    // One check falls on the moment at which the mismatch becomes a problem.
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
