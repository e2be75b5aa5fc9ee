/**
 * How the parts of the engine tell it what has happened, and hand it long work. Both wait until the
 * part has returned, so no part is entered while one of its methods runs.
 *
 * - An error ends only the event or the work that threw it, and is reported once.
 * - After `stop` nothing runs: work ends where it has paused, and new events and work are dropped.
 */
import { LampfieldError } from '../model/error.ts'
import type { Cancel, Clock } from './environment.ts'

/** Longer slices would delay the messages of other nodes. */
const maxSliceMs = 8

/**
 * Long work. It yields where its part is consistent: events are handled there, and the work can
 * pause. It yields true where it must pause.
 */
export type Work = Generator<boolean | void, void>

export interface EventSink<Event> {
  emit(event: Event): void
  run(work: Work): void
  /** Runs work, and resolves when it is done. Rejects with its error, or with `not-running`. */
  runToCompletion(work: Work): Promise<void>
}

export interface QueueHandlers<Event> {
  onEvent(event: Event): void
  onError(error: unknown): void
}

interface Job {
  readonly work: Work
  /** The promise that `finish` has returned. */
  readonly caller?: { resolve(): void; reject(error: unknown): void }
}

export class EventQueue<Event> implements EventSink<Event> {
  #events: Event[] = []
  readonly #readyJobs: Job[] = []
  /** The jobs that wait for their next slice, with their timers. */
  readonly #pausedJobs = new Map<Job, Cancel>()
  #state: 'idle' | 'flushing' | 'stopped' = 'idle'
  #isFlushQueued = false

  constructor(
    private readonly clock: Clock,
    private readonly handlers: QueueHandlers<Event>,
  ) {}

  /** Whether all events are handled, and no work is waiting or paused. */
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
   * Handles all events in their order, and gives each work one slice of time. Called from a
   * handler, it leaves that to the flush that is under way.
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

  /** A handler or a work must not call it. */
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

  /** The engine flushes after its own inputs. This is for the timers and promises of the parts. */
  #flushSoon(): void {
    if (this.#state !== 'idle' || this.#isFlushQueued) return
    this.#isFlushQueued = true
    void Promise.resolve().then(() => {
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
