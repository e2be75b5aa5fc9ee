/**
 * The clock of the failure detector, with one timer. It stands still while this process is stalled,
 * because the process cannot hear others then.
 */
import { Timer, type Clock } from '../../environment.ts'

/** A timer can be so late. From then on the clock stands still until the timer fires. */
const slackMs = 100

/**
 * Others close their connections during a stall. New ones get three times as long as the stall to
 * open, and at most this time.
 */
const recoveryMaxMs = 2500

/** The least time between two calls of the task. */
const pauseMs = 20

interface Stall {
  /** On the machine's clock. */
  readonly beganAt: number
  readonly endedAt: number
  readonly recoveredAt: number
}

export class Uptime {
  readonly #timer: Timer
  #dueAt = Number.POSITIVE_INFINITY
  /** The length of all stalls so far. */
  #stalledMs = 0
  #lastStall: Stall = { beganAt: 0, endedAt: Number.NEGATIVE_INFINITY, recoveredAt: 0 }
  /** The time of the machine at the last `advance`. */
  #machineMs = 0
  /** Whether the last call of the timer was late, and has put off the task. */
  #isTaskDeferred = false

  constructor(
    private readonly machine: Clock,
    private readonly task: () => void,
  ) {
    this.#timer = new Timer(machine, (lateMs) => this.#onTimer(lateMs))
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
    return Math.min(this.machine.now() - this.#stalledMs, this.#dueAt + slackMs)
  }

  /** Records a stall that has just ended, and returns the time. Call it for each input. */
  advance(): number {
    const before = this.#machineMs
    this.#machineMs = this.machine.now()
    const stallMs = Math.max(0, this.#machineMs - this.#stalledMs - this.#dueAt - slackMs)
    this.#stalledMs += stallMs

    const now = this.#machineMs - this.#stalledMs
    if (stallMs > 2 * slackMs) {
      const recoveredAt = now + Math.min(recoveryMaxMs, 3 * stallMs)
      this.#lastStall = { beganAt: before, endedAt: now, recoveredAt }
    }
    return now
  }

  /** The earliest time of the machine at which the data that is read now can have arrived. */
  arrivedAt(now: number): number {
    const { beganAt, endedAt } = this.#lastStall
    return now < endedAt + slackMs ? beganAt : this.#machineMs
  }

  /** The time on this clock of an earlier time of the machine. */
  fromMachine(date: number, now: number): number {
    return now - (this.#machineMs - date)
  }

  /** Calls the task at this time at the latest. */
  wakeBy(at: number): void {
    if (at >= this.#dueAt) return
    this.#dueAt = Math.min(this.#dueAt, Math.max(at, this.advance() + pauseMs))
    this.#timer.wakeBy(this.#dueAt + this.#stalledMs)
  }

  #onTimer(lateMs: number): void {
    this.advance()
    this.#dueAt = Number.POSITIVE_INFINITY

    // After a stall, Node.js runs timers before it reads sockets. So the task waits once.
    this.#isTaskDeferred = !this.#isTaskDeferred && lateMs > slackMs
    if (this.#isTaskDeferred) this.wakeBy(0)
    else this.task()
  }
}
