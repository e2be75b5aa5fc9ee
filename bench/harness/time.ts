import { setTimeout as sleep } from 'node:timers/promises'
import { MeasurementError } from './suite.ts'

/** Milliseconds on the monotonic clock, which all processes of the machine share. */
export const now = (): number => Number(process.hrtime.bigint()) / 1e6

/** `what` is the subject of the error message: "a burst" took more than 10 s. */
export function within<Value>(
  timeoutMs: number,
  what: string,
  work: Promise<Value>,
): Promise<Value> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => reject(timeoutError(timeoutMs, what)), timeoutMs)
    work.finally(() => clearTimeout(timer)).then(resolve, reject)
  })
}

export async function poll(
  timeoutMs: number,
  what: string,
  isDone: () => Promise<boolean>,
): Promise<void> {
  const deadline = now() + timeoutMs
  while (!(await isDone())) {
    if (now() > deadline) throw timeoutError(timeoutMs, what)
    await sleep(200)
  }
}

/** Repeats an action that can be lost, with growing pauses, until it has had its effect. */
export async function repeatUntil(effect: Promise<unknown>, action: () => unknown): Promise<void> {
  const done = effect.then(() => true)
  for (let pauseMs = 500; ; pauseMs *= 2) {
    await action()
    if (await Promise.race([done, sleep(pauseMs, false)])) return
  }
}

function timeoutError(timeoutMs: number, what: string): MeasurementError {
  return new MeasurementError(`${what} took more than ${timeoutMs / 1000} s`)
}
