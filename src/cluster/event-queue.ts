/**
 * How the parts of the engine tell it what has happened, and hand it long work. Both wait until the
 * part has returned, so no part is entered while one of its methods runs.
 */
import type { Clock } from './environment.ts'

/** Longer slices would delay the messages of other nodes. */
const sliceMaxMs = 8

/**
 * Long work. It yields where its part is consistent: events are handled there, and the work can
 * pause. It yields true where it must pause.
 */
export type Work = Generator<boolean | void, void>

export interface EventSink<Event> {
  emit(event: Event): void
  run(work: Work): void
}

export class EventQueue<Event> implements EventSink<Event> {
  readonly #clock: Clock
  readonly #handle: (event: Event) => void
  #events: Event[] = []
  readonly #works: Work[] = []
  #isFlushing = false
  #isFlushQueued = false

  constructor(clock: Clock, handle: (event: Event) => void) {
    this.#clock = clock
    this.#handle = handle
  }

  emit(event: Event): void {
    this.#events.push(event)
    this.#flushSoon()
  }

  run(work: Work): void {
    this.#works.push(work)
    this.#flushSoon()
  }

  /**
   * Handles all events in their order, and gives each work one slice of time. Called from a
   * handler, it leaves that to the flush that is under way.
   */
  flush(): void {
    if (this.#isFlushing) return
    this.#isFlushing = true
    try {
      this.#handleEvents()
      for (let work = this.#works.shift(); work !== undefined; work = this.#works.shift()) {
        this.#runSlice(work)
      }
    } finally {
      this.#isFlushing = false
    }
  }

  /** The engine flushes after its own inputs. This is for the timers and promises of the parts. */
  #flushSoon(): void {
    if (this.#isFlushing || this.#isFlushQueued) return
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
      for (const event of events) this.#handle(event)
    }
  }

  #runSlice(work: Work): void {
    const endAt = this.#clock.now() + sliceMaxMs
    let step: IteratorResult<boolean | void>
    do {
      step = work.next()
      this.#handleEvents()
    } while (step.done !== true && step.value !== true && this.#clock.now() < endAt)

    if (step.done === true) return
    this.#clock.after(0, () => {
      this.#works.push(work)
      this.flush()
    })
  }
}

/** Runs work, and resolves when it is done. */
export function finish(sink: Pick<EventSink<never>, 'run'>, work: Work): Promise<void> {
  return new Promise((resolve) => {
    function* thenResolve(): Work {
      yield* work
      resolve()
    }
    sink.run(thenResolve())
  })
}
