/**
 * The interface through which a node reads the time, with its default implementation and helpers for
 * timers. The clock is injected, so that tests can run whole clusters in virtual time.
 */
import { AsyncResource } from 'node:async_hooks'
import { uptime } from 'node:os'
import { onAbort, type Cancel } from './abort.ts'

/** A node's source of time and timers. Tests can supply a `VirtualClock`. */
export interface Clock {
  /**
   * Returns the wall-clock time in milliseconds since 1970. The wall clock can jump, so never use
   * it to measure a duration.
   */
  wallMs(): number
  /** Returns the time of a monotonic clock in milliseconds. Nodes use it for all deadlines. */
  now(): number
  /**
   * Returns the milliseconds since the machine booted, including the time for which it was
   * suspended. Provide this method if `now` and `after` pause during a suspension, so that a time to
   * live keeps running.
   */
  uptimeMs?(): number
  /**
   * Calls `task` once after `delayMs` milliseconds. With a delay of 0, the task runs after the
   * current turn of the event loop.
   */
  after(delayMs: number, task: () => void): Cancel
}

/**
 * The longest delay that a Node.js timer supports, almost 25 days. Node.js replaces any longer
 * delay with 1 ms.
 */
export const maxTimerDelayMs: number = 2 ** 31 - 1

/** The default clock, which uses the real system time and Node.js timers. */
export const systemClock: Clock = {
  wallMs: Date.now,
  now: () => performance.now(),
  uptimeMs: () => uptime() * 1000,
  after(delayMs, task) {
    if (delayMs <= 0) {
      // Use `setImmediate`, because `setTimeout` rounds a delay of 0 up to 1 ms.
      const immediate = setImmediate(task)
      return () => clearImmediate(immediate)
    }
    if (delayMs > maxTimerDelayMs) {
      let cancel = systemClock.after(maxTimerDelayMs, () => {
        cancel = systemClock.after(delayMs - maxTimerDelayMs, task)
      })
      return () => cancel()
    }
    const timer = setTimeout(task, delayMs)
    return () => clearTimeout(timer)
  },
}

/** Returns the clock's uptime, or its monotonic time if it has none. */
export const uptimeMsOf = (clock: Clock): number => clock.uptimeMs?.() ?? clock.now()

/** The `AsyncLocalStorage` context in which the library was loaded, which belongs to no request. */
const neutralContext = new AsyncResource('lampfield')

/**
 * Returns a clock whose timers pass an exception to `onError`, instead of ending the process. They
 * also leave the context of the call that set them, because one timer can work for many callers.
 */
export const guardTimers = (clock: Clock, onError: (error: unknown) => void): Clock => ({
  wallMs: () => clock.wallMs(),
  now: () => clock.now(),
  uptimeMs: () => uptimeMsOf(clock),
  after(delayMs, task) {
    const guardedTask = (): void => {
      try {
        task()
      } catch (error) {
        onError(error)
      }
    }
    return neutralContext.runInAsyncScope(() => clock.after(delayMs, guardedTask))
  },
})

/** Calls `task` every `periodMs` until cancelled. The first call comes after one period. */
export function every(clock: Clock, periodMs: number, task: () => void): Cancel {
  let cancel = clock.after(periodMs, function next() {
    cancel = clock.after(periodMs, next)
    task()
  })
  return () => cancel()
}

/** Long enough that a task which keeps failing does not keep the processor busy. */
const retryAfterErrorMs = 1000

/**
 * A single timer for many deadlines. The timer calls `task` once, at the earliest time passed to
 * `wakeBy`, and then forgets all deadlines. `wakeBy` has no effect before `start` or after `stop`.
 */
export class DeadlineTimer {
  #dueAt = Number.POSITIVE_INFINITY
  #cancel: Cancel | undefined

  constructor(
    readonly clock: Clock,
    readonly task: (lateMs: number) => void,
  ) {}

  /** The milliseconds by which the timer is overdue. Negative while the timer is not yet due. */
  get lateMs(): number {
    return this.clock.now() - this.#dueAt
  }

  start(): void {
    this.#cancel ??= () => {}
  }

  stop(): void {
    this.#cancel?.()
    this.#cancel = undefined
    this.#dueAt = Number.POSITIVE_INFINITY
  }

  /** Ensures that the task is called no later than `at`, a time on the monotonic clock. */
  wakeBy(at: number): void {
    if (this.#cancel === undefined || at >= this.#dueAt) return
    this.#cancel()
    this.#dueAt = at
    this.#cancel = this.clock.after(Math.ceil(at - this.clock.now()), () => {
      const { lateMs } = this
      this.#dueAt = Number.POSITIVE_INFINITY
      try {
        this.task(lateMs)
      } catch (error) {
        // The task may not have set its next deadline, and would then never run again.
        this.wakeBy(this.clock.now() + retryAfterErrorMs)
        throw error
      }
    })
  }
}

/**
 * Resolves after `delayMs`, or as soon as the signal is aborted. The promise never rejects, so the
 * caller must check the signal.
 */
export function sleep(
  clock: Pick<Clock, 'after'>,
  delayMs: number,
  signal?: AbortSignal,
): Promise<void> {
  return new Promise((resolve) => {
    if (signal?.aborted === true) return resolve()
    const finish = (): void => {
      cancelTimer()
      stopListening()
      resolve()
    }
    const cancelTimer = clock.after(delayMs, finish)
    const stopListening = onAbort(signal, finish)
  })
}
