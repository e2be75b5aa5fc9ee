/**
 * What a node needs from its environment. Tests replace each part, so that whole clusters run in
 * virtual time.
 */

/** Cancels what was started. A second call does nothing. */
export type Cancel = () => void

export interface Clock {
  /** Milliseconds since 1970. The wall clock can jump, so never measure a duration with it. */
  wallMs(): number
  /** Milliseconds of a monotonic clock. All deadlines use it. */
  now(): number
  /**
   * Calls once after `delayMs`. With 0 it calls when the current turn of the event loop is over.
   */
  after(delayMs: number, task: () => void): Cancel
  /**
   * @internal
   * @deprecated Nodes no longer call it.
   */
  ifStandsStill?(task: () => void): void
}

/** The longest delay of a timer, almost 25 days. Node.js replaces a longer delay with 1 ms. */
export const maxTimerDelayMs: number = 2 ** 31 - 1

/** The time of this machine. */
export const systemClock: Clock = {
  wallMs: Date.now,
  now: () => performance.now(),
  after(delayMs, task) {
    if (delayMs <= 0) {
      // A timer of 0 ms would wait for a whole one.
      const immediate = setImmediate(task)
      return () => clearImmediate(immediate)
    }
    const timer = setTimeout(task, Math.min(delayMs, maxTimerDelayMs))
    return () => clearTimeout(timer)
  },
}

/** Calls every `periodMs` until cancelled, for the first time after one period. */
export function every(clock: Clock, periodMs: number, task: () => void): Cancel {
  let cancel = clock.after(periodMs, function next() {
    cancel = clock.after(periodMs, next)
    task()
  })
  return () => cancel()
}

/**
 * Sleeps until the earliest time that it is given, and then calls once. It takes times between
 * `start` and `stop`.
 */
export class DeadlineTimer {
  #dueAt = Number.POSITIVE_INFINITY
  #cancel: Cancel | undefined

  constructor(
    readonly clock: Clock,
    readonly task: (lateMs: number) => void,
  ) {}

  /** How long the call is overdue. Negative before its time. */
  get lateMs(): number {
    return this.clock.now() - this.#dueAt
  }

  start(): void {
    this.#cancel ??= () => {}
  }

  stop(): void {
    this.#cancel?.()
    this.#cancel = undefined
    this.#dueAt = Number.POSITIVE_INFINITY
  }

  /** Makes it call at this time of the clock at the latest. */
  wakeBy(at: number): void {
    if (this.#cancel === undefined || at >= this.#dueAt) return
    this.#cancel()
    this.#dueAt = at
    this.#cancel = this.clock.after(Math.ceil(at - this.clock.now()), () => {
      const { lateMs } = this
      this.#dueAt = Number.POSITIVE_INFINITY
      this.task(lateMs)
    })
  }
}

/**
 * Resolves after `delayMs`, or at once when the signal is aborted. The caller checks the signal.
 */
export function sleep(clock: Clock, delayMs: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    if (signal?.aborted === true) return resolve()
    const finish = (): void => {
      cancel()
      signal?.removeEventListener('abort', finish)
      resolve()
    }
    const cancel = clock.after(delayMs, finish)
    signal?.addEventListener('abort', finish)
  })
}

/**
 * Calls when `signal` aborts, unless `settled` does so first. A signal can live much longer than
 * those who wait for it.
 */
export function onAbort(
  signal: AbortSignal | undefined,
  settled: AbortSignal,
  callback: () => void,
): void {
  if (signal?.aborted === true) callback()
  else signal?.addEventListener('abort', callback, { once: true, signal: settled })
}

/** Resolves when all promises have settled, or when the signal is aborted. */
export async function settledOrAborted(
  promises: Iterable<Promise<unknown>>,
  signal: AbortSignal,
): Promise<void> {
  const settled = new AbortController()
  const aborted = new Promise<void>((resolve) => onAbort(signal, settled.signal, resolve))
  await Promise.race([Promise.allSettled(promises), aborted])
  settled.abort()
}

export const logLevels = ['error', 'warn', 'info', 'debug'] as const
export type LogLevel = (typeof logLevels)[number]

/** Where a node writes what it does. `fields` are printed as JSON. */
export type Log = Readonly<
  Record<LogLevel, (message: string, fields?: Readonly<Record<string, unknown>>) => void>
>

/** A log that discards every line. */
export const silentLog: Log = { error() {}, warn() {}, info() {}, debug() {} }

/** The default of the library. Bugs, which a node logs as errors, and lost writes leave a trace. */
export const defaultLog: Log = {
  ...silentLog,
  warn(message, fields) {
    if (fields?.['lostWrites'] !== undefined) process.emitWarning(message)
  },
  error: (message, fields) =>
    process.emitWarning(message, { detail: String(fields?.['stack'] ?? '') }),
}

/**
 * A node logs from timers and sockets, where an error would end the process. A line that cannot be
 * written is lost.
 */
export function ignoringLogErrors(log: Log): Log {
  const guardLevel =
    (level: LogLevel): Log[LogLevel] =>
    (...args) => {
      try {
        log[level](...args)
      } catch {
        // The disk is full, for example, and there is no other place to say so.
      }
    }
  return {
    error: guardLevel('error'),
    warn: guardLevel('warn'),
    info: guardLevel('info'),
    debug: guardLevel('debug'),
  }
}

/** The part of a pino logger that is used. Other loggers with `(fields, message)` fit too. */
export type PinoLike = Readonly<Record<LogLevel, (fields: object, message: string) => void>>

/**
 * A log that writes to a pino logger.
 *
 * @example
 * ```ts
 * import { createNode, pinoLog } from 'lampfield'
 * import { pino } from 'pino'
 *
 * const node = createNode({ log: pinoLog(pino({ level: 'warn' })) })
 * console.log(node.status)
 * ```
 */
export const pinoLog = (logger: PinoLike): Log => ({
  error: (message, fields = {}) => logger.error(fields, message),
  warn: (message, fields = {}) => logger.warn(fields, message),
  info: (message, fields = {}) => logger.info(fields, message),
  debug: (message, fields = {}) => logger.debug(fields, message),
})
