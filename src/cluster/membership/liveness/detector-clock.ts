/**
 * The clock of the failure detector, with one timer. It stands still while this process is stalled,
 * because the process cannot hear others then.
 */
import { DeadlineTimer, type Clock } from '../../environment.ts'

/** A timer can be so late. From then on the clock stands still until the timer fires. */
const timerSlackMs = 100

/**
 * Others close their connections during a stall. New ones get three times as long as the stall to
 * open, and at most this time.
 */
const maxRecoveryMs = 2500

/** The least time between two calls of the task. */
const minTaskIntervalMs = 20

interface Stall {
  /** On the machine's clock. */
  readonly startedAt: number
  readonly endedAt: number
  readonly recoveredAt: number
}

export class DetectorClock {
  readonly #timer: DeadlineTimer
  #dueAt = Number.POSITIVE_INFINITY
  /** The length of all stalls so far. */
  #totalStalledMs = 0
  #lastStall: Stall = { startedAt: 0, endedAt: Number.NEGATIVE_INFINITY, recoveredAt: 0 }
  /** The time of the machine at the last `advance`. */
  #machineMs = 0
  /** Whether the last call of the timer was late, and has put off the task. */
  #isTaskDeferred = false

  constructor(
    private readonly machineClock: Clock,
    private readonly task: () => void,
  ) {
    this.#timer = new DeadlineTimer(machineClock, (lateMs) => this.#onTimer(lateMs))
  }

  /** When this node has, or had, recovered from its last stall. */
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

  /** Records a stall that has just ended, and returns the time. Call it for each input. */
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

  /** The earliest time of the machine at which the data that is read now can have arrived. */
  earliestArrivalAt(now: number): number {
    const { startedAt, endedAt } = this.#lastStall
    return now < endedAt + timerSlackMs ? startedAt : this.#machineMs
  }

  /** The time on this clock of an earlier time of the machine. */
  fromMachineTime(machineTime: number, now: number): number {
    return now - (this.#machineMs - machineTime)
  }

  /** Calls the task at this time at the latest. */
  wakeBy(at: number): void {
    if (at >= this.#dueAt) return
    this.#dueAt = Math.min(this.#dueAt, Math.max(at, this.advance() + minTaskIntervalMs))
    this.#timer.wakeBy(this.#dueAt + this.#totalStalledMs)
  }

  #onTimer(lateMs: number): void {
    this.advance()
    this.#dueAt = Number.POSITIVE_INFINITY

    // After a stall, Node.js runs timers before it reads sockets. So the task waits once.
    this.#isTaskDeferred = !this.#isTaskDeferred && lateMs > timerSlackMs
    if (this.#isTaskDeferred) this.wakeBy(0)
    else this.task()
  }
}
