/**
 * The counters and the debug log of the engine. Each failure ends here: an expected one as a debug
 * line with its cause, and a bug as an error with its stack.
 */
import { isNativeError } from 'node:util/types'
import { messageOf } from '../model/error.ts'
import type { Clock, Log } from './environment.ts'

/** Other nodes cause most lines. So that none can fill the log, each kind has a limit. */
const maxLinesPerMinute = { event: 1200, sync: 1200, failure: 300, drop: 30, bug: 5 }
type LineKind = keyof typeof maxLinesPerMinute

/** The message of an error can quote what another node has sent. */
const maxLineLength = 500

const dropReasonPhrases = {
  undecodable: 'it cannot be decoded',
  signature: 'its signature is invalid',
  hash: 'its updates do not have the hash in its head',
  limit: 'its author has too many entries, or too many waiting messages',
}
export type DropReason = keyof typeof dropReasonPhrases

export class Telemetry {
  /** The counters by their names in `stats()`. */
  readonly counts = {
    syncs_completed: 0,
    syncs_failed: 0,
    dials_connected: 0,
    dials_failed: 0,
    dropped_undecodable: 0,
    dropped_signature: 0,
    dropped_hash: 0,
    dropped_limit: 0,
    internal_errors: 0,
  }
  /** How many lines of each kind the present minute has had. */
  readonly #lineCounts = new Map<LineKind, number>()
  #currentMinute = 0

  constructor(
    private readonly log: Log,
    private readonly clock: Pick<Clock, 'wallMs'>,
  ) {}

  debug(message: string): void {
    this.#logRateLimited('event', message)
  }

  onSync(result: 'completed' | 'failed', message: string): void {
    this.counts[`syncs_${result}`] += 1
    this.#logRateLimited('sync', message)
  }

  onDial(result: 'connected' | 'failed'): void {
    this.counts[`dials_${result}`] += 1
  }

  onDrop(reason: DropReason, sender: string): void {
    this.counts[`dropped_${reason}`] += 1
    this.#logRateLimited('drop', `dropped a message from ${sender}: ${dropReasonPhrases[reason]}`)
  }

  /** Reports the failure of something that depends on the network or the operating system. */
  onFailure(action: string, error: unknown): void {
    if (isBug(error)) this.onBug(action, error)
    else this.#logRateLimited('failure', `${action} failed: ${messageOf(error)}`)
  }

  /** Reports an error that no input should cause. */
  onBug(action: string, error: unknown): void {
    this.counts.internal_errors += 1
    const stack = (error as Error | undefined)?.stack ?? messageOf(error)
    this.#logRateLimited(
      'bug',
      `internal error in ${action}, please report it: ${messageOf(error)}`,
      stack,
    )
  }

  #logRateLimited(kind: LineKind, message: string, stack?: string): void {
    const minute = Math.floor(this.clock.wallMs() / 60_000)
    if (minute !== this.#currentMinute) this.#lineCounts.clear()
    this.#currentMinute = minute

    const count = (this.#lineCounts.get(kind) ?? 0) + 1
    this.#lineCounts.set(kind, count)
    if (count > maxLinesPerMinute[kind]) return

    let line = message.slice(0, maxLineLength).replaceAll(/\p{Cc}+/gu, ' ')
    if (count === maxLinesPerMinute[kind]) line += ' (similar lines are suppressed in this minute)'

    if (stack === undefined) this.log.debug(line)
    else this.log.error(line, { stack })
  }
}

/** libp2p and Node.js report a failed operation with errors of many classes, but not with these. */
export const isBug = (error: unknown): boolean =>
  isNativeError(error) && ['TypeError', 'ReferenceError'].includes(error.name)
