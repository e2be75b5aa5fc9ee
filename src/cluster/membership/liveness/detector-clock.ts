/**
 * The failure detector's clock and timer. This clock pauses while the process is stalled, because a
 * stalled process cannot receive heartbeats and must not blame its peers for the silence. "Machine
 * time" is the ordinary monotonic clock, which does not pause.
 */
import { DeadlineTimer, type Clock } from '../../environment.ts'

/**
 * How late the timer may fire before the delay counts as a stall. Beyond that, the clock pauses
 * until the timer fires.
 */
const timerSlackMs = 100

/**
 * Upper limit on the recovery period after a stall. Peers close their connections to a stalled
 * process, so they get three times the length of the stall to reconnect, up to this limit.
 */
const maxRecoveryMs = 2500

/** Minimum interval between two calls of the timer's task. */
const minTaskIntervalMs = 20

interface Stall {
  /** When the stall began, in machine time. The other two fields use the detector's clock. */
  readonly startedAt: number
  readonly endedAt: number
  readonly recoveredAt: number
}

export class DetectorClock {
  readonly #timer: DeadlineTimer
  #dueAt = Number.POSITIVE_INFINITY
  /** Total duration of all stalls so far, which is how far this clock lags behind machine time. */
  #totalStalledMs = 0
  #lastStall: Stall = { startedAt: 0, endedAt: Number.NEGATIVE_INFINITY, recoveredAt: 0 }
  /** Machine time at the last call of `advance`. */
  #machineMs = 0
  /** Whether the timer last fired late, and postponed the task for that reason. */
  #isTaskDeferred = false

  constructor(
    private readonly machineClock: Clock,
    private readonly task: () => void,
  ) {
    this.#timer = new DeadlineTimer(machineClock, (lateMs) => this.#onTimer(lateMs))
  }

  /** When the recovery period after this process's last stall ends. Can be in the future. */
  get recoveredAt(): number {
    return this.#lastStall.recoveredAt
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
    return Math.min(this.machineClock.now() - this.#totalStalledMs, this.#dueAt + timerSlackMs)
  }

  /**
   * Accounts for any stall that has just ended, and returns the current detector time. Call this
   * whenever the detector handles an input.
   */
  advance(): number {
    const previousMachineMs = this.#machineMs
    this.#machineMs = this.machineClock.now()
    const stallMs = Math.max(0, this.#machineMs - this.#totalStalledMs - this.#dueAt - timerSlackMs)
    this.#totalStalledMs += stallMs

    const now = this.#machineMs - this.#totalStalledMs
    if (stallMs > 2 * timerSlackMs) {
      const recoveredAt = now + Math.min(maxRecoveryMs, 3 * stallMs)
      this.#lastStall = { startedAt: previousMachineMs, endedAt: now, recoveredAt }
    }
    return now
  }

  /**
   * Returns the earliest machine time at which the data being read now could have arrived. Right
   * after a stall, that is the start of the stall, because the data may have been waiting in a
   * socket buffer.
   */
  earliestArrivalAt(now: number): number {
    const { startedAt, endedAt } = this.#lastStall
    return now < endedAt + timerSlackMs ? startedAt : this.#machineMs
  }

  /** Converts a past machine time to detector time. */
  fromMachineTime(machineTime: number, now: number): number {
    return now - (this.#machineMs - machineTime)
  }

  /** Schedules the task to run no later than the given detector time. */
  wakeBy(at: number): void {
    if (at >= this.#dueAt) return
    this.#dueAt = Math.min(this.#dueAt, Math.max(at, this.advance() + minTaskIntervalMs))
    this.#timer.wakeBy(this.#dueAt + this.#totalStalledMs)
  }

  #onTimer(lateMs: number): void {
    this.advance()
    this.#dueAt = Number.POSITIVE_INFINITY

    // After a stall, Node.js runs timers before it reads sockets. Postpone the task once, so that
    // buffered heartbeats are processed first.
    this.#isTaskDeferred = !this.#isTaskDeferred && lateMs > timerSlackMs
    if (this.#isTaskDeferred) this.wakeBy(0)
    else this.task()
  }
}
