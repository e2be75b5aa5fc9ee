/**
 * Changes for `for await`. A reader that is slower than the changes gets the last value of each
 * key, so that the waiting changes never take more memory than the keys.
 */
import type { ClusterState } from '../model/cluster-state.ts'
import { isGlobPattern, createGlobMatcher } from '../model/name.ts'
import { deepCopy } from '../model/value.ts'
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
  readonly #pendingChanges = new Map<string, WatchedChange<Value>>()
  #waitingReaders: ((result: IteratorResult<WatchedChange<Value>, undefined>) => void)[] = []
  #isOpen = true

  /** `onEnd` is called once. */
  constructor(readonly onEnd: () => void) {}

  push(change: ChangeEvent<Value> | Omit<WatchedChange<Value>, 'skipped'>): void {
    if (!this.#isOpen) return
    const reader = this.#waitingReaders.shift()
    if (reader !== undefined) return reader({ done: false, value: { ...change, skipped: 0 } })

    const { key, after } = change
    const pending = this.#pendingChanges.get(key)
    const { before } = pending ?? change
    const isNetNoChange = pending !== undefined && before === undefined && after === undefined
    const skipped = pending === undefined ? 0 : pending.skipped + 1

    if (isNetNoChange) this.#pendingChanges.delete(key)
    else this.#pendingChanges.set(key, { ...change, before, skipped })
  }

  next(): Promise<IteratorResult<WatchedChange<Value>, undefined>> {
    const [first] = this.#pendingChanges.values()
    if (first !== undefined) {
      this.#pendingChanges.delete(first.key)
      return Promise.resolve({ done: false, value: first })
    }
    if (!this.#isOpen) return Promise.resolve({ done: true, value: undefined })
    return new Promise((resolve) => this.#waitingReaders.push(resolve))
  }

  return(): Promise<IteratorResult<WatchedChange<Value>, undefined>> {
    this.end()
    return this.next()
  }

  /** Lets the reader's loop end. */
  end(): void {
    if (!this.#isOpen) return
    this.#isOpen = false
    this.#pendingChanges.clear()
    for (const reader of this.#waitingReaders.splice(0)) reader({ done: true, value: undefined })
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
type WatchGroup = Map<Watch, (change: ChangeEvent) => boolean>

/** The open watches of a node. A change costs nothing for those of other exact keys. */
export class Watches {
  /** By exact key. All watches of patterns are under undefined. */
  readonly #groups = new Map<string | undefined, WatchGroup>()

  open(state: ClusterState, pattern: string, { initial, signal }: OpenOptions): Watch {
    const channel = state.channel.name
    const exactKey = isGlobPattern(pattern) ? undefined : pattern
    const group: WatchGroup = this.#groups.get(exactKey) ?? new Map()
    this.#groups.set(exactKey, group)

    const abortController = new AbortController()
    const watch: Watch = new Watch(() => {
      group.delete(watch)
      if (group.size === 0) this.#groups.delete(exactKey)
      abortController.abort()
    })
    const matches = createGlobMatcher(pattern)
    group.set(watch, (change) => change.channel === channel && matches(change.key))

    for (const key of initial ? state.keysMatching(pattern) : []) {
      watch.push({
        channel,
        key,
        before: undefined,
        after: deepCopy(state.get(key)),
        by: undefined,
      })
    }
    onAbort(signal, abortController.signal, () => watch.end())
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
