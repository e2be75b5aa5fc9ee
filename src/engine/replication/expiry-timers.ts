/**
 * Timers for values with a time to live. Their tasks run in time slices, because the values of a
 * whole import can expire at the same moment, and Node.js runs all due timers without a pause.
 */
import type { Cancel } from '../basics/abort.ts'
import type { Clock } from '../basics/clock.ts'
import type { EventSink, Work } from '../basics/event-queue.ts'

/** This many tasks of a burst run in their timers, so that a later timer never reads their values. */
const maxImmediateTasks = 100

export class ExpiryTimers {
  /** The tasks whose time has come, oldest first. */
  readonly #dueTasks = new Set<() => void>()
  #hasJob = false
  /** How many timers have fired since the last job ended. */
  #firedCount = 0

  constructor(
    private readonly clock: Clock,
    private readonly jobs: Pick<EventSink<never>, 'run'>,
  ) {}

  /** Calls `task` after `delayMs`, or later in a burst. Each timer needs a function of its own as its task. */
  after(delayMs: number, task: () => void): Cancel {
    const cancelTimer = this.clock.after(delayMs, () => {
      if (!this.#hasJob) this.#startJob()
      this.#firedCount += 1
      if (this.#firedCount <= maxImmediateTasks) task()
      else this.#dueTasks.add(task)
    })
    return () => {
      cancelTimer()
      this.#dueTasks.delete(task)
    }
  }

  #startJob(): void {
    this.#hasJob = true
    this.jobs.run(this.#runDueTasks())
  }

  *#runDueTasks(): Work {
    // Let the other due timers fire first, or each of them would get a time slice of its own.
    yield true

    for (const task of this.#dueTasks) {
      this.#dueTasks.delete(task)
      try {
        task()
      } catch (error) {
        // The error ends this job, so the remaining tasks need another.
        this.#startJob()
        throw error
      }
      yield
    }
    this.#hasJob = false
    this.#firedCount = 0
  }
}
