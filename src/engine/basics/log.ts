/** The interface through which a node writes its log, with default implementations and adapters. */

export const logLevels = ['error', 'warn', 'info', 'debug'] as const
export type LogLevel = (typeof logLevels)[number]

/**
 * The logger interface of a node, with one method for each level. `console` satisfies it. `fields`
 * holds structured data that can be printed as JSON.
 */
export type Log = Readonly<
  Record<LogLevel, (message: string, fields?: Readonly<Record<string, unknown>>) => void>
>

/** A log that discards every line. */
export const silentLog: Log = { error() {}, warn() {}, info() {}, debug() {} }

/**
 * The log used when the application supplies none. Internal errors, warnings that a write may have
 * been lost, and warnings with the field `isProcessWarning` are emitted as Node.js process warnings.
 * All other lines are discarded.
 */
export const defaultLog: Log = {
  ...silentLog,
  warn(message, fields) {
    const isUrgent = fields?.['lostWrites'] !== undefined || fields?.['isProcessWarning'] === true
    if (isUrgent) process.emitWarning(message)
  },
  error: (message, fields) =>
    process.emitWarning(message, { detail: String(fields?.['stack'] ?? '') }),
}

/**
 * Wraps a log so that its methods never throw. A node logs from timer and socket callbacks, where
 * an exception would crash the process, so a line that cannot be written is dropped instead.
 */
export function ignoringLogErrors(log: Log): Log {
  const guardLevel =
    (level: LogLevel): Log[LogLevel] =>
    (...args) => {
      try {
        log[level](...args)
      } catch {
        // Logging failed (on a full disk, for example), so there is nowhere to report the error.
      }
    }
  return {
    error: guardLevel('error'),
    warn: guardLevel('warn'),
    info: guardLevel('info'),
    debug: guardLevel('debug'),
  }
}

/**
 * The methods of a pino logger that `pinoLog` calls. Any logger whose methods accept `(fields,
 * message)` is compatible.
 */
export type PinoLike = Readonly<Record<LogLevel, (fields: object, message: string) => void>>

/**
 * Adapts a pino logger for use as the `log` option of `createNode`.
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
