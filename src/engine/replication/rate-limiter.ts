/**
 * Limits how often a node gossips its changes, like a token bucket, so that rapid changes are
 * batched into fewer messages. Each message costs about 0.5 ms of CPU time on every node in the
 * cluster.
 */

/** The average interval between messages under sustained load, if each message has one change. */
const averageIntervalMs = 10

/**
 * How many extra messages can be sent without delay after an idle period, because one event, such as
 * a phone call, often changes several keys at once.
 */
const burstAllowance = 3

/**
 * Each additional change in a message delays the next message a little more, up to a maximum. Many
 * changes per message indicate a busy server, which needs the CPU for its own work.
 */
const busyBackoff = { delayPerChangeMs: 1, maxIntervalMs: 30 }

export class PublishRateLimiter {
  /** When the token bucket will be full again. Each message moves this time further ahead. */
  #bucketFullAt = Number.NEGATIVE_INFINITY

  /** Returns how long the next message must wait. Zero or less means that it can be sent now. */
  waitMs(now: number): number {
    return this.#bucketFullAt - burstAllowance * averageIntervalMs - now
  }

  onMessage(changeCount: number, now: number): void {
    const extraChanges = Math.max(0, changeCount - 1)
    const costMs = Math.min(
      busyBackoff.maxIntervalMs,
      averageIntervalMs + busyBackoff.delayPerChangeMs * extraChanges,
    )
    const startAt = Math.min(
      Math.max(this.#bucketFullAt, now),
      now + burstAllowance * averageIntervalMs,
    )
    this.#bucketFullAt = startAt + costMs
  }
}
