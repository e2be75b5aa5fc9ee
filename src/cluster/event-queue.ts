/** How the parts of the engine tell it what has happened, and hand it long work. */
import { runInSteps, type Clock, type Work } from './environment.ts'

export interface EventSink<Event> {
  emit(event: Event): void
  run(work: Work): void
}

export class EventQueue<Event> implements EventSink<Event> {
  readonly #clock: Clock
  readonly #handle: (event: Event) => void

  constructor(clock: Clock, handle: (event: Event) => void) {
    this.#clock = clock
    this.#handle = handle
  }

  emit(event: Event): void {
    this.#handle(event)
  }

  run(work: Work): void {
    runInSteps(this.#clock, work)
  }

  flush(): void {}
}
