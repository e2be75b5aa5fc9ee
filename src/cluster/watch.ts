/**
 * Changes for `for await`. A reader that is slower than the changes gets the last value of each
 * key, so that the waiting changes never take more memory than the keys.
 */
import type { ChangeEvent } from './views.ts'

/** A change as a reader of `watch` gets it. */
export interface WatchedChange<Value = unknown> extends Omit<ChangeEvent<Value>, 'by'> {
  /** What this reader saw last of the key; undefined if it saw none. */
  readonly before: Value | undefined
  /** Undefined for the values at the beginning of the watch. */
  readonly by: ChangeEvent['by'] | undefined
  /** How many changes of the key this reader missed because it was busy. */
  readonly skipped: number
}

export class Watch<Value = unknown> implements AsyncIterableIterator<WatchedChange<Value>> {
  readonly #waiting = new Map<string, WatchedChange<Value>>()
  #readers: ((result: IteratorResult<WatchedChange<Value>, undefined>) => void)[] = []
  #isOpen = true

  /** `onEnd` is called once. */
  constructor(readonly onEnd: (watch: Watch<Value>) => void) {}

  push(change: ChangeEvent<Value> | Omit<WatchedChange<Value>, 'skipped'>): void {
    if (!this.#isOpen) return
    const reader = this.#readers.shift()
    if (reader !== undefined) return reader({ done: false, value: { ...change, skipped: 0 } })

    const { key, after } = change
    const known = this.#waiting.get(key)
    const { before } = known ?? change
    const isGoneUnseen = known !== undefined && before === undefined && after === undefined
    const skipped = known === undefined ? 0 : known.skipped + 1

    if (isGoneUnseen) this.#waiting.delete(key)
    else this.#waiting.set(key, { ...change, before, skipped })
  }

  next(): Promise<IteratorResult<WatchedChange<Value>, undefined>> {
    const [first] = this.#waiting.values()
    if (first !== undefined) {
      this.#waiting.delete(first.key)
      return Promise.resolve({ done: false, value: first })
    }
    if (!this.#isOpen) return Promise.resolve({ done: true, value: undefined })
    return new Promise((resolve) => this.#readers.push(resolve))
  }

  return(): Promise<IteratorResult<WatchedChange<Value>, undefined>> {
    this.end()
    return this.next()
  }

  /** Lets the reader's loop end. */
  end(): void {
    if (!this.#isOpen) return
    this.#isOpen = false
    this.#waiting.clear()
    for (const reader of this.#readers.splice(0)) reader({ done: true, value: undefined })
    this.onEnd(this)
  }

  [Symbol.asyncIterator](): this {
    return this
  }
}
