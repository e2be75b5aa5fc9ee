/**
 * Switches whose lamp, key and cluster value disagree. Each is compared again at growing intervals,
 * and is a problem if it stays.
 */
import type { Cancel, Clock } from '../../cluster/environment.ts'

/** FreePBX writes a key up to 20 ms after its lamp. */
const pauseMs = { least: 25, most: 60_000 }
const problemMs = 10_000

interface Difference {
  readonly sinceMs: number
  /** Undefined while it is too young, or if it does no harm. */
  readonly problem: string | undefined
  readonly cancel: Cancel
}

export class Differences {
  readonly #clock: Clock
  readonly #setProblem: (sentence: string | undefined) => void
  readonly #open = new Map<string, Difference>()

  /** `setProblem` gets the sentence of the oldest difference that stays. */
  constructor(clock: Clock, setProblem: (sentence: string | undefined) => void) {
    this.#clock = clock
    this.#setProblem = setProblem
  }

  /** For how long a key has differed. */
  ageMs(key: string): number {
    const now = this.#clock.now()
    return now - (this.#open.get(key)?.sinceMs ?? now)
  }

  /** A comparison has found a difference. `compare` makes the next one. */
  note(key: string, sentence: string | undefined, compare: () => void): void {
    const ageMs = this.ageMs(key)
    this.#open.get(key)?.cancel()
    // One comparison falls on the moment at which the difference becomes a problem.
    const longestMs = ageMs < problemMs ? problemMs - ageMs : pauseMs.most
    const cancel = this.#clock.after(Math.max(Math.min(ageMs, longestMs), pauseMs.least), compare)
    this.#open.set(key, {
      sinceMs: this.#clock.now() - ageMs,
      problem: ageMs >= problemMs ? sentence : undefined,
      cancel,
    })
    if (ageMs >= problemMs) this.#report()
  }

  end(key: string): void {
    const difference = this.#open.get(key)
    difference?.cancel()
    this.#open.delete(key)
    if (difference?.problem !== undefined) this.#report()
  }

  endAll(): void {
    for (const { cancel } of this.#open.values()) cancel()
    this.#open.clear()
    this.#report()
  }

  #report(): void {
    this.#setProblem([...this.#open.values()].find(({ problem }) => problem !== undefined)?.problem)
  }
}
