/**
 * The clock and timer of the failure detector. A process that is _stalled_ (frozen or overloaded)
 * cannot receive heartbeats, and must not blame its peers for the silence. This clock therefore
 * follows the machine's monotonic clock, but pauses during a stall.
 */
import { DeadlineTimer, type Clock } from '../../basics/clock.ts'

/**
 * If the timer is more than this late, the process is assumed to be stalled, and this clock pauses
 * until the timer fires.
 */
const timerSlackMs = 100

/**
 * When this process stalls, its peers may close their connections to it. After the stall, the peers
 * get a grace period to reconnect before they can be declared dead. The period is three times as
 * long as the stall, up to this limit.
 */
const maxReconnectGraceMs = 2500

/** About how long a node needs to work through the gossip that queued up during a long stall. */
const backlogReadMs = 500

/** Minimum interval between two runs of the failure detector's periodic check. */
const minTaskIntervalMs = 20

interface Stall {
  /** When the stall began, on the monotonic clock. The other times are on this clock. */
  readonly startedAt: number
  readonly lengthMs: number
  readonly endedAt: number
  readonly reconnectGraceEndsAt: number
}

export class DetectorClock {
  readonly #timer: DeadlineTimer
  #dueAt = Number.POSITIVE_INFINITY
  /** Total duration of all stalls, which is how far this clock lags behind the monotonic clock. */
  #totalStalledMs = 0
  #lastStall: Stall = {
    startedAt: 0,
    lengthMs: 0,
    endedAt: Number.NEGATIVE_INFINITY,
    reconnectGraceEndsAt: 0,
  }
  /** The reading of the monotonic clock at the last call of `advance`. */
  #lastMonotonicMs = 0
  /**
   * True if the failure detector's periodic check was postponed once because the timer fired late.
   * The check is never postponed twice in a row.
   */
  #isTaskDeferred = false

  constructor(
    private readonly monotonicClock: Clock,
    private readonly task: () => void,
    /** `silenceMs` is the longest time for which the peers can have heard nothing from this node. */
    private readonly onStall: (silenceMs: number, endedAt: number) => void,
  ) {
    this.#timer = new DeadlineTimer(monotonicClock, (lateMs) => this.#onTimer(lateMs))
  }

  /** When the grace period for reconnecting after the last stall ends. Can be in the future. */
  get reconnectGraceEndsAt(): number {
    return this.#lastStall.reconnectGraceEndsAt
  }

  /** Like `silenceMs` of `onStall`, for a stall that `advance` has yet to record. Otherwise 0. */
  get unrecordedStallMs(): number {
    const isStalled = this.#timer.lateMs > timerSlackMs
    return isStalled ? this.monotonicClock.now() - this.#lastMonotonicMs : 0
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
   * Returns the current time. Also detects and records a stall that has just ended, so call it
   * whenever the failure detector handles an event.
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
    if (stallMs > 0) this.onStall(this.#lastMonotonicMs - previousMonotonicMs, now)
    if (stallMs > 2 * timerSlackMs) {
      const reconnectGraceEndsAt = now + Math.min(maxReconnectGraceMs, 3 * stallMs)
      this.#lastStall = {
        startedAt: previousMonotonicMs,
        lengthMs: stallMs,
        endedAt: now,
        reconnectGraceEndsAt,
      }
    }
    return now
  }

  /**
   * Returns the earliest time, on the monotonic clock, at which the network data being read now
   * could have arrived. That is normally the present. Just after a stall, the start of the stall is
   * returned, because the data may have been waiting in a socket buffer.
   */
  earliestArrivalAt(now: number): number {
    const { startedAt, endedAt } = this.#lastStall
    return now < endedAt + timerSlackMs ? startedAt : this.#lastMonotonicMs
  }

  /** Returns the length of the last stall while its grace period lasts, and otherwise 0. */
  recentStallMs(now: number): number {
    const { lengthMs, reconnectGraceEndsAt } = this.#lastStall
    return now < reconnectGraceEndsAt ? lengthMs : 0
  }

  /** Returns the length of the last stall while its queued gossip is being read, and otherwise 0. */
  backlogAgeMs(now: number): number {
    const { lengthMs, endedAt } = this.#lastStall
    return now < endedAt + backlogReadMs ? lengthMs : 0
  }

  /** Converts a past time from the monotonic clock to this clock. */
  fromMonotonicTime(monotonicTime: number, now: number): number {
    return now - (this.#lastMonotonicMs - monotonicTime)
  }

  /** Schedules the task to run at `at` on this clock, unless it is already due sooner. */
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
