/**
 * Changes for `for await`. A reader that is slower than the changes gets the last value of each
 * key, so that the waiting changes never take more memory than the keys.
 */
import type { ClusterState } from '../model/cluster-state.ts'
import { isPattern, matcher } from '../model/name.ts'
import { copyOf } from '../model/value.ts'
import { onAbort } from './environment.ts'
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
  constructor(readonly onEnd: () => void) {}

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
    this.onEnd()
  }

  [Symbol.asyncIterator](): this {
    return this
  }
}

interface OpenOptions {
  readonly initial: boolean
  readonly signal: AbortSignal | undefined
}

/** Watches, each with a test for the changes that it reports. */
type Group = Map<Watch, (change: ChangeEvent) => boolean>

/** The open watches of a node. A change costs nothing for those of other exact keys. */
export class Watches {
  /** By exact key. All watches of patterns are under undefined. */
  readonly #groups = new Map<string | undefined, Group>()

  open(state: ClusterState, pattern: string, { initial, signal }: OpenOptions): Watch {
    const channel = state.channel.name
    const exactKey = isPattern(pattern) ? undefined : pattern
    const group: Group = this.#groups.get(exactKey) ?? new Map()
    this.#groups.set(exactKey, group)

    const ended = new AbortController()
    const watch: Watch = new Watch(() => {
      group.delete(watch)
      if (group.size === 0) this.#groups.delete(exactKey)
      ended.abort()
    })
    const matches = matcher(pattern)
    group.set(watch, (change) => change.channel === channel && matches(change.key))

    for (const key of initial ? state.keysMatching(pattern) : []) {
      watch.push({ channel, key, before: undefined, after: copyOf(state.get(key)), by: undefined })
    }
    onAbort(signal, ended.signal, () => watch.end())
    return watch
  }

  push(change: ChangeEvent): void {
    if (this.#groups.size === 0) return

    for (const group of [this.#groups.get(change.key), this.#groups.get(undefined)]) {
      for (const [watch, isWatched] of group ?? []) if (isWatched(change)) watch.push(change)
    }
  }

  endAll(): void {
    for (const group of this.#groups.values()) for (const watch of group.keys()) watch.end()
  }
}
