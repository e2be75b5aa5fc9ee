/** The clock, timeouts and retries that the benchmarks use. */
import { setTimeout as sleep } from 'node:timers/promises'
import pTimeout from 'p-timeout'
import { MeasurementError } from './experiment.ts'

/**
 * Returns the monotonic time in milliseconds. All processes on the machine share this clock, so
 * their timestamps can be compared.
 */
export const now = (): number => Number(process.hrtime.bigint()) / 1e6

/**
 * Rejects with a `MeasurementError` if `work` does not settle in time. `description` starts the
 * error message, as in "a burst took more than 10 s".
 */
export function withTimeout<Value>(
  timeoutMs: number,
  description: string,
  work: Promise<Value>,
): Promise<Value> {
  return pTimeout(work, { milliseconds: timeoutMs, message: timeoutError(timeoutMs, description) })
}

export async function poll(
  timeoutMs: number,
  description: string,
  isDone: () => Promise<boolean>,
): Promise<void> {
  const deadline = now() + timeoutMs
  while (!(await isDone())) {
    if (now() > deadline) throw timeoutError(timeoutMs, description)
    await sleep(200)
  }
}

/**
 * Repeats an action with exponential backoff until `effect` resolves. Use it for messages that may
 * be lost.
 */
export async function repeatUntil(effect: Promise<unknown>, action: () => unknown): Promise<void> {
  const done = effect.then(() => true)
  for (let retryDelayMs = 500; ; retryDelayMs *= 2) {
    await action()
    if (await Promise.race([done, sleep(retryDelayMs, false)])) return
  }
}

function timeoutError(timeoutMs: number, description: string): MeasurementError {
  return new MeasurementError(`${description} took more than ${timeoutMs / 1000} s`)
}
