/** How often a node publishes. Each message takes some 0.5 ms of CPU time on every node. */

/** A node sends one message in this time on average. */
const intervalMs = 10

/** After a pause it can send this many more at once, since a call changes several lamps. */
const messagesAhead = 3

/**
 * Messages with many changes show a busy server, which needs the CPU itself. So each further
 * change lengthens the interval, up to a limit.
 */
const busy = { changeMs: 1, intervalMaxMs: 30 }

export class Pace {
  /** When the messages so far would have ended at the average pace. */
  #until = Number.NEGATIVE_INFINITY

  /** For how long the next message must wait. It need not if this is 0 or less. */
  waitMs(now: number): number {
    return this.#until - messagesAhead * intervalMs - now
  }

  onMessage(changeCount: number, now: number): void {
    const furtherChanges = Math.max(0, changeCount - 1)
    const shareMs = Math.min(busy.intervalMaxMs, intervalMs + busy.changeMs * furtherChanges)
    const from = Math.min(Math.max(this.#until, now), now + messagesAhead * intervalMs)
    this.#until = from + shareMs
  }
}
