/**
 * A node's internal queue of events and long-running jobs. Components, such as the failure
 * detector, queue events here for the `Engine`. Events and jobs only run after the method that
 * queued them has returned, so no component is ever re-entered.
 *
 * - An error aborts only the event or job that threw it, and is reported once.
 * - Nothing runs after `stop`: paused jobs are abandoned, and new events and jobs are dropped.
 */
import { LampfieldError } from '../model/error.ts'
import type { Cancel } from './abort.ts'
import type { Clock } from './clock.ts'

/**
 * How long a job may run before it yields to the event loop. Longer time slices would delay
 * incoming messages from other nodes.
 */
const maxSliceMs = 8

/**
 * A long-running job, written as a generator. At each `yield`, the queue handles pending events and
 * may pause the job, so a job must only yield while its data is consistent. Yielding `true` forces
 * a pause.
 */
export type Work = Generator<boolean | void, void>

export interface EventSink<Event> {
  emit(event: Event): void
  run(work: Work): void
  /**
   * Runs a job and resolves when it has finished. Rejects with the job's error, or with
   * `not-running` if the queue stops first.
   */
  runToCompletion(work: Work): Promise<void>
}

export interface QueueHandlers<Event> {
  onEvent(event: Event): void
  onError(error: unknown): void
}

interface Job {
  readonly work: Work
  /** Settles the promise returned by `runToCompletion`. Absent for jobs started with `run`. */
  readonly caller?: { resolve(): void; reject(error: unknown): void }
}

export class EventQueue<Event> implements EventSink<Event> {
  #events: Event[] = []
  readonly #readyJobs: Job[] = []
  /** Jobs waiting for their next time slice, each with the function that cancels its timer. */
  readonly #pausedJobs = new Map<Job, Cancel>()
  #state: 'idle' | 'flushing' | 'stopped' = 'idle'
  #isFlushQueued = false

  constructor(
    private readonly clock: Clock,
    private readonly handlers: QueueHandlers<Event>,
  ) {}

  /** Whether all events have been handled and no job is waiting or paused. */
  get isEmpty(): boolean {
    return this.#events.length === 0 && this.#readyJobs.length === 0 && this.#pausedJobs.size === 0
  }

  emit(event: Event): void {
    if (this.#state === 'stopped') return
    this.#events.push(event)
    this.#flushSoon()
  }

  run(work: Work): void {
    this.#addJob({ work })
  }

  runToCompletion(work: Work): Promise<void> {
    return new Promise((resolve, reject) => this.#addJob({ work, caller: { resolve, reject } }))
  }

  /**
   * Handles all queued events in order, and gives each ready job one time slice. A nested call from
   * a handler returns immediately, because the flush in progress will do the work.
   */
  flush(): void {
    if (this.#state !== 'idle') return

    this.#state = 'flushing'
    this.#handleEvents()
    for (let job = this.#readyJobs.shift(); job !== undefined; job = this.#readyJobs.shift()) {
      this.#runSlice(job)
    }
    this.#state = 'idle'
  }

  /**
   * Stops the queue for good, and discards all pending events and jobs. Must not be called from an
   * event handler or a job.
   */
  stop(): void {
    this.#state = 'stopped'
    this.#events = []

    for (const cancel of this.#pausedJobs.values()) cancel()
    for (const job of [...this.#readyJobs.splice(0), ...this.#pausedJobs.keys()]) abandonJob(job)
    this.#pausedJobs.clear()
  }

  #addJob(job: Job): void {
    if (this.#state === 'stopped') return abandonJob(job)
    this.#readyJobs.push(job)
    this.#flushSoon()
  }

  /**
   * Schedules a `flush` in a microtask. This is needed for events and jobs that are queued from a
   * timer or a promise. Those caused by a network message or an API call are handled sooner,
   * because the engine then calls `flush` itself.
   */
  #flushSoon(): void {
    if (this.#state !== 'idle' || this.#isFlushQueued) return
    this.#isFlushQueued = true
    queueMicrotask(() => {
      this.#isFlushQueued = false
      this.flush()
    })
  }

  #handleEvents(): void {
    while (this.#events.length > 0) {
      const events = this.#events
      this.#events = []
      for (const event of events) {
        try {
          this.handlers.onEvent(event)
        } catch (error) {
          this.handlers.onError(error)
        }
      }
    }
  }

  #runSlice(job: Job): void {
    const sliceDeadline = this.clock.now() + maxSliceMs
    let step: IteratorResult<boolean | void>
    do {
      step = this.#runStep(job)
      this.#handleEvents()
    } while (step.done !== true && step.value !== true && this.clock.now() < sliceDeadline)

    if (step.done === true) return
    const resume = (): void => {
      this.#pausedJobs.delete(job)
      this.#readyJobs.push(job)
      this.flush()
    }
    this.#pausedJobs.set(job, this.clock.after(0, resume))
  }

  #runStep({ work, caller }: Job): IteratorResult<boolean | void> {
    try {
      const step = work.next()
      if (step.done === true) caller?.resolve()
      return step
    } catch (error) {
      if (caller === undefined) this.handlers.onError(error)
      else caller.reject(error)
      return { done: true, value: undefined }
    }
  }
}

function abandonJob({ work, caller }: Job): void {
  work.return()
  caller?.reject(new LampfieldError('not-running', 'the node has stopped'))
}
