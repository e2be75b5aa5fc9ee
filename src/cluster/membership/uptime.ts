/**
 * The clock of the failure detector, with one timer. It stands still while this process does,
 * because the process cannot hear others then.
 */
import { Timer, type Clock } from '../environment.ts'

/** A timer can be so late. From then on the clock stands still until the timer fires. */
const slackMs = 100
/**
 * Others close their connections during a stall. New ones get three times as long as the stall to
 * open, and at most this time.
 */
const recoveryMaxMs = 2500
/** The least time between two calls of the task. */
const pauseMs = 20

export class Uptime {
  readonly #timer: Timer
  #dueAt = Number.POSITIVE_INFINITY
  #stalledMs = 0
  /** The time of the machine at the last reading. */
  machineMs = 0
  /**
   * The last stall: when it began on the machine's clock, and when it and its recovery ended on
   * this one.
   */
  stall: { readonly from: number; readonly to: number; readonly recoveredAt: number } = {
    from: 0,
    to: -Infinity,
    recoveredAt: 0,
  }

  constructor(
    readonly machine: Clock,
    task: () => void,
  ) {
    let isDeferred = false
    this.#timer = new Timer(machine, (lateMs) => {
      this.now()
      this.#dueAt = Number.POSITIVE_INFINITY
      // After a stall, Node.js runs timers before it reads sockets.
      isDeferred = !isDeferred && lateMs > slackMs
      if (isDeferred) this.wakeBy(0)
      else task()
    })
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
    const from = this.machineMs
    this.machineMs = this.machine.now()
    const stallMs = Math.max(0, this.machineMs - this.#stalledMs - this.#dueAt - slackMs)
    this.#stalledMs += stallMs
    const now = this.machineMs - this.#stalledMs
    if (stallMs > 2 * slackMs)
      this.stall = { from, to: now, recoveredAt: now + Math.min(recoveryMaxMs, 3 * stallMs) }
    return now
  }

  /** The earliest time of the machine at which the data that is read now can have arrived. */
  arrivedAt(now: number): number {
    return now < this.stall.to + slackMs ? this.stall.from : this.machineMs
  }

  /** Calls the task at this time at the latest. */
  wakeBy(at: number): void {
    if (at >= this.#dueAt) return
    this.#dueAt = Math.min(this.#dueAt, Math.max(at, this.now() + pauseMs))
    this.#timer.wakeBy(this.#dueAt + this.#stalledMs)
  }
}
