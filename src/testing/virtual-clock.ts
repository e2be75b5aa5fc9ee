/** Virtual time and seeded random numbers, with which a run repeats exactly. */
import type { Cancel, Clock } from '../cluster/environment.ts'

interface Task {
  readonly atMs: number
  /** Tasks of the same time keep their order. */
  readonly sequence: number
  run: (() => void) | undefined
}

const isBefore = (a: Task, b: Task): boolean =>
  a.atMs < b.atMs || (a.atMs === b.atMs && a.sequence < b.sequence)

/**
 * Random numbers from 0 to 1. The same seed gives the same numbers on every machine (Mulberry32).
 * Do not use them for secrets.
 */
export function seededRandom(seed: number): () => number {
  let state = seed
  return () => {
    state = (state + 0x6d2b79f5) | 0
    let mixed = Math.imul(state ^ (state >>> 15), 1 | state)
    mixed = (mixed + Math.imul(mixed ^ (mixed >>> 7), 61 | mixed)) ^ mixed
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 2 ** 32
  }
}

/**
 * Time that moves only when a test says so. Tasks run in the order of their time, without waiting.
 *
 * @example
 * ```ts
 * import { VirtualClock } from 'lampfield/testing'
 *
 * const clock = new VirtualClock()
 * clock.after(60_000, () => console.log('a minute has passed'))
 * await clock.advance(60_000)
 * ```
 */
export class VirtualClock implements Clock {
  #nowMs = 0
  #taskCount = 0
  /** A binary heap: each task comes before those at twice its index plus 1 and plus 2. */
  readonly #taskHeap: Task[] = []

  now(): number {
    return this.#nowMs
  }

  wallMs(): number {
    return Date.UTC(2025, 0, 1) + Math.floor(this.#nowMs)
  }

  after(delayMs: number, run: () => void): Cancel {
    const task: Task = {
      atMs: this.#nowMs + Math.max(0, delayMs),
      sequence: (this.#taskCount += 1),
      run,
    }
    let index = this.#taskHeap.length
    for (
      let parent = (index - 1) >> 1;
      index > 0 && isBefore(task, this.#taskHeap[parent]!);
      parent = (index - 1) >> 1
    ) {
      this.#taskHeap[index] = this.#taskHeap[parent]!
      index = parent
    }
    this.#taskHeap[index] = task
    return () => (task.run = undefined)
  }

  /** Lets time pass. `afterEach` is called after each task, for checks that must always hold. */
  async advance(ms: number, afterEach?: () => void): Promise<void> {
    const endMs = this.#nowMs + ms
    await flushMicrotasks()
    for (
      let [task] = this.#taskHeap;
      task !== undefined && task.atMs <= endMs;
      [task] = this.#taskHeap
    ) {
      this.#removeEarliestTask()
      this.#nowMs = task.atMs
      if (task.run === undefined) continue
      task.run()
      await flushMicrotasks()
      afterEach?.()
    }
    // An overlapping call can have advanced further.
    this.#nowMs = Math.max(this.#nowMs, endMs)
  }

  #removeEarliestTask(): void {
    const last = this.#taskHeap.pop()!
    if (this.#taskHeap.length === 0) return
    let index = 0
    for (;;) {
      let child = 2 * index + 1
      if (
        child + 1 < this.#taskHeap.length &&
        isBefore(this.#taskHeap[child + 1]!, this.#taskHeap[child]!)
      ) {
        child += 1
      }
      if (child >= this.#taskHeap.length || isBefore(last, this.#taskHeap[child]!)) break
      this.#taskHeap[index] = this.#taskHeap[child]!
      index = child
    }
    this.#taskHeap[index] = last
  }
}

/** Promises that depend on each other need a few turns. */
async function flushMicrotasks(): Promise<void> {
  for (let turn = 0; turn < 16; turn += 1) await Promise.resolve()
}
