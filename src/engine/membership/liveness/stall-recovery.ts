/**
 * Tracks whether this node has caught up after a stall that was long enough for it to be declared
 * dead. Until then, it must not name a leader:
 *
 * 1. The leader A stalls. B declares A dead, takes over, and records that it has run a job.
 * 2. A continues. It has not seen B's record yet, and would run the same job again.
 *
 * A sync ends both problems at once: the request tells B that A is back, and the response has B's
 * writes. With a quorum, syncs with a majority are enough (see `catch-up.ts`).
 */
import { requireCatchUp } from './catch-up.ts'
import type { DetectorClock } from './detector-clock.ts'
import { isLive, type Health } from './health.ts'
import type { Timeouts } from './timeouts.ts'

interface Members {
  readonly heartbeatMs: number
  others(): readonly Health[]
  timeoutsOf(health: Health): Timeouts
}

export class StallRecovery {
  /** The neighbours that may have declared this node dead. Cleared once none of them is awaited. */
  readonly #witnesses = new Set<Health>()
  /** When the last long stall ended, on the `DetectorClock`. */
  #stallEndedAt = Number.NEGATIVE_INFINITY

  constructor(
    private readonly members: Members,
    private readonly clock: Pick<DetectorClock, 'now' | 'unrecordedStallMs'>,
  ) {}

  /** Also false directly after a stall, before any timer or message has been handled. */
  get isCaughtUp(): boolean {
    const isNewStall = this.#findWitnesses(this.clock.unrecordedStallMs).some(
      ({ isDirect }) => isDirect,
    )
    return !isNewStall && this.#findAwaited().length === 0
  }

  /** Whether a stall that `onStall` has yet to record can have made a member drop this node. */
  isNewWitness(health: Health): boolean {
    return this.#isWitness(health, this.clock.unrecordedStallMs)
  }

  /** Returns whether the stall can have made a member drop this node. */
  onStall(silenceMs: number, endedAt: number): boolean {
    const witnesses = this.#findWitnesses(silenceMs)
    for (const witness of witnesses) {
      requireCatchUp(witness, endedAt)
      if (!witness.isDirect) continue

      this.#witnesses.add(witness)
      this.#stallEndedAt = endedAt
    }
    return witnesses.length > 0
  }

  /** Ends the recovery if it is complete. Returns the neighbours with which a sync is still due. */
  poll(): string[] {
    const awaited = this.#findAwaited()
    if (awaited.length === 0) this.#witnesses.clear()
    return awaited.filter(({ isConnected }) => isConnected).map(({ peer }) => peer)
  }

  #findWitnesses(silenceMs: number): Health[] {
    // No timeout is this short. An overloaded node has a short stall with each packet that it reads.
    if (silenceMs < this.members.heartbeatMs) return []

    return this.members.others().filter((health) => this.#isWitness(health, silenceMs))
  }

  #isWitness(health: Health, silenceMs: number): boolean {
    const { ackTimeoutMs, refuteTimeoutMs } = this.members.timeoutsOf(health)
    return isRunning(health) && silenceMs >= ackTimeoutMs + refuteTimeoutMs
  }

  #findAwaited(): Health[] {
    if (this.#witnesses.size === 0) return []

    return this.members.others().filter((health) => {
      if (!this.#witnesses.has(health) || !isRunning(health)) return false

      // A witness that is only heard through a relay may be unable to reconnect.
      const reconnectDeadline = this.#stallEndedAt + this.members.timeoutsOf(health).deadAfterMs
      const canSync = health.isDirect || this.clock.now() < reconnectDeadline
      return canSync && health.lastSyncStartedAt < this.#stallEndedAt
    })
  }
}

const isRunning = (health: Health): boolean =>
  isLive(health) && health.restartDeadline === undefined
