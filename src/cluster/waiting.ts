/** Waits that a signal can cancel. */
import { setMaxListeners } from 'node:events'
import { LampfieldError } from '../model/error.ts'
import { every, onAbort, type Clock } from './environment.ts'

/** Between two tests of a condition, since not everything has an event: a connection, for one. */
export const conditionPollIntervalMs = 250

export type Truthy<Result> = Exclude<Result, false | null | undefined>

export interface WaitUntilOptions {
  readonly clock: Clock
  /** Calls the listener after each event of the node, until the signal is aborted. */
  readonly listen: (listener: () => void, signal: AbortSignal) => void
  /** The application cancels the wait with this signal. */
  readonly signal: AbortSignal | undefined
  /** Aborted when the node stops. */
  readonly leaving: AbortSignal
}

const abortedError = (signal: AbortSignal | undefined): LampfieldError =>
  new LampfieldError('aborted', 'the call was aborted', { cause: signal?.reason })

export function throwIfAborted(signal: AbortSignal | undefined): void {
  if (signal?.aborted === true) throw abortedError(signal)
}

/** Resolves with the first result of a condition that is not false, null or undefined. */
export function waitUntil<Result>(
  condition: () => Result,
  { clock, listen, signal, leaving }: WaitUntilOptions,
): Promise<Truthy<Result>> {
  const settled = new AbortController()
  return new Promise((resolve, reject) => {
    const fail = (error: unknown): void => {
      settled.abort()
      reject(error)
    }

    const evaluate = (): void => {
      if (settled.signal.aborted) return
      try {
        const result = condition()
        if (result === false || result === null || result === undefined) return
        settled.abort()
        resolve(result as Truthy<Result>)
      } catch (error) {
        fail(error)
      }
    }

    // The events of one turn share a test.
    let isEvaluationQueued = false
    const evaluateSoon = (): void => {
      if (isEvaluationQueued) return
      isEvaluationQueued = true
      queueMicrotask(() => {
        isEvaluationQueued = false
        evaluate()
      })
    }

    listen(evaluateSoon, settled.signal)
    settled.signal.addEventListener('abort', every(clock, conditionPollIntervalMs, evaluate))
    onAbort(signal, settled.signal, () => fail(abortedError(signal)))
    onAbort(leaving, settled.signal, () => {
      fail(new LampfieldError('not-running', 'the node stopped before the condition held'))
    })
    evaluate()
  })
}

/** Runs work with one signal in place of several. `AbortSignal.any` leaks on long-lived ones. */
export async function withCombinedSignal<Result>(
  signals: readonly (AbortSignal | undefined)[],
  work: (signal: AbortSignal) => Promise<Result>,
): Promise<Result> {
  const combined = new AbortController()
  // Node.js would warn the application when the work waits for many members at once.
  setMaxListeners(0, combined.signal)
  for (const signal of signals) onAbort(signal, combined.signal, () => combined.abort())
  try {
    return await work(combined.signal)
  } finally {
    combined.abort()
  }
}

/** Waits for work of the application, which may never end, until one of the signals is aborted. */
export async function unlessAborted(
  signals: readonly (AbortSignal | undefined)[],
  work: () => Promise<void>,
): Promise<void> {
  const settled = new AbortController()
  try {
    await new Promise<void>((resolve, reject) => {
      for (const signal of signals) {
        onAbort(signal, settled.signal, () => reject(abortedError(signal)))
      }
      Promise.resolve(work()).then(resolve, reject)
    })
  } finally {
    settled.abort()
  }
}
