/** How often a node publishes. Each message takes some 0.5 ms of CPU time on every node. */

/** A node sends one message in this time on average. */
const averageIntervalMs = 10

/** After a pause it can send this many more at once, since a call changes several lamps. */
const burstAllowance = 3

/**
 * Messages with many changes show a busy server, which needs the CPU itself. So each further
 * change lengthens the interval, up to a limit.
 */
const busyBackoff = { delayPerChangeMs: 1, maxIntervalMs: 30 }

export class PublishRateLimiter {
  /** When the messages so far would have ended at the average pace. */
  #busyUntil = Number.NEGATIVE_INFINITY

  /** For how long the next message must wait. It need not if this is 0 or less. */
  waitMs(now: number): number {
    return this.#busyUntil - burstAllowance * averageIntervalMs - now
  }

  onMessage(changeCount: number, now: number): void {
    const extraChanges = Math.max(0, changeCount - 1)
    const costMs = Math.min(
      busyBackoff.maxIntervalMs,
      averageIntervalMs + busyBackoff.delayPerChangeMs * extraChanges,
    )
    const startAt = Math.min(
      Math.max(this.#busyUntil, now),
      now + burstAllowance * averageIntervalMs,
    )
    this.#busyUntil = startAt + costMs
  }
}
