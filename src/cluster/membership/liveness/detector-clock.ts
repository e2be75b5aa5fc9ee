/**
 * The clock and timer of the failure detector, which decides whether other nodes are alive. A
 * process that is stalled (frozen or overloaded) cannot receive heartbeats, and must not blame its
 * peers for the silence. This clock therefore follows the machine's monotonic clock, but pauses
 * while the process is stalled.
 */
import { DeadlineTimer, type Clock } from '../../environment.ts'

/**
 * If the timer is more than this late, the process is assumed to be stalled (frozen or overloaded).
 * The failure detector's clock then pauses until the timer fires.
 */
const timerSlackMs = 100

/**
 * When this process stalls, its peers may close their connections to it. After the stall, the peers
 * get a grace period to reconnect before they can be declared dead. The period is three times as
 * long as the stall, up to this limit.
 */
const maxReconnectGraceMs = 2500

/** Minimum interval between two runs of the failure detector's periodic check. */
const minTaskIntervalMs = 20

interface Stall {
  /**
   * When this process began to stall (freeze), on the machine's monotonic clock. The other two
   * fields are on the failure detector's clock, which pauses during stalls.
   */
  readonly startedAt: number
  readonly endedAt: number
  readonly reconnectGraceEndsAt: number
}

export class DetectorClock {
  readonly #timer: DeadlineTimer
  #dueAt = Number.POSITIVE_INFINITY
  /**
   * Total time for which this process has been stalled. This clock pauses during stalls, so it lags
   * behind the machine's monotonic clock by this much.
   */
  #totalStalledMs = 0
  #lastStall: Stall = { startedAt: 0, endedAt: Number.NEGATIVE_INFINITY, reconnectGraceEndsAt: 0 }
  /** The reading of the machine's monotonic clock at the last call of `advance`. */
  #lastMonotonicMs = 0
  /**
   * True if the failure detector's periodic check was postponed once because the timer fired late.
   * The check is never postponed twice in a row.
   */
  #isTaskDeferred = false

  constructor(
    private readonly monotonicClock: Clock,
    private readonly task: () => void,
  ) {
    this.#timer = new DeadlineTimer(monotonicClock, (lateMs) => this.#onTimer(lateMs))
  }

  /**
   * The end of the grace period that follows this process's most recent stall. Peers get this
   * period to reconnect before they can be declared dead. The time can be in the future.
   */
  get reconnectGraceEndsAt(): number {
    return this.#lastStall.reconnectGraceEndsAt
  }

  start(): void {
    this.#timer.start()
    this.#dueAt = Number.POSITIVE_INFINITY
    this.wakeBy(0)
  }

  stop(): void {
    this.#timer.stop()
  }

  now(): number {
    return Math.min(this.monotonicClock.now() - this.#totalStalledMs, this.#dueAt + timerSlackMs)
  }

  /**
   * Returns the current time on this clock, which excludes the periods in which the process was
   * stalled. Also detects and records a stall that has just ended, so call it whenever the failure
   * detector handles an event.
   */
  advance(): number {
    const previousMonotonicMs = this.#lastMonotonicMs
    this.#lastMonotonicMs = this.monotonicClock.now()
    const stallMs = Math.max(
      0,
      this.#lastMonotonicMs - this.#totalStalledMs - this.#dueAt - timerSlackMs,
    )
    this.#totalStalledMs += stallMs

    const now = this.#lastMonotonicMs - this.#totalStalledMs
    if (stallMs > 2 * timerSlackMs) {
      const reconnectGraceEndsAt = now + Math.min(maxReconnectGraceMs, 3 * stallMs)
      this.#lastStall = { startedAt: previousMonotonicMs, endedAt: now, reconnectGraceEndsAt }
    }
    return now
  }

  /**
   * Returns the earliest time, on the machine's monotonic clock, at which the network data being
   * read now could have arrived. That is normally the present. Just after this process has stalled,
   * the start of the stall is returned, because the data may have been waiting in a socket buffer.
   */
  earliestArrivalAt(now: number): number {
    const { startedAt, endedAt } = this.#lastStall
    return now < endedAt + timerSlackMs ? startedAt : this.#lastMonotonicMs
  }

  /**
   * Converts a past time from the machine's monotonic clock to this clock, which pauses while the
   * process is stalled.
   */
  fromMonotonicTime(monotonicTime: number, now: number): number {
    return now - (this.#lastMonotonicMs - monotonicTime)
  }

  /**
   * Schedules the failure detector's task to run at `at`, unless it is already due sooner. The time
   * is on this clock, which pauses while the process is stalled.
   */
  wakeBy(at: number): void {
    if (at >= this.#dueAt) return
    this.#dueAt = Math.min(this.#dueAt, Math.max(at, this.advance() + minTaskIntervalMs))
    this.#timer.wakeBy(this.#dueAt + this.#totalStalledMs)
  }

  #onTimer(lateMs: number): void {
    this.advance()
    this.#dueAt = Number.POSITIVE_INFINITY

    // If the timer fired late, the process was stalled and heartbeats may be waiting in socket
    // buffers. Node.js runs timers before it reads sockets, so postpone the failure checks once,
    // until those heartbeats have been read.
    this.#isTaskDeferred = !this.#isTaskDeferred && lateMs > timerSlackMs
    if (this.#isTaskDeferred) this.wakeBy(0)
    else this.task()
  }
}
