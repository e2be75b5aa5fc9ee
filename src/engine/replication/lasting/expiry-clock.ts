/**
 * Decides when a lasting value with a time to live expires, even if the servers' wall clocks
 * disagree. An expired value is _hidden_ from readers until a tombstone replaces it.
 *
 * The node that writes a value computes the expiry time from the wall clock that is furthest ahead,
 * out of its own and its neighbours' clocks. Reading nodes compare the expiry time with the clock
 * that is furthest behind. A wrong clock therefore never hides a value early, as long as a node
 * with a correct clock is connected.
 *
 * A wrong clock must not keep a value alive indefinitely either, so each value also has a deadline
 * on the monotonic clock. That deadline is never earlier than the true expiry.
 */
import type { Expiry } from '../../model/crdt/version.ts'
import type { Clock } from '../../basics/clock.ts'
import { isSynced } from '../../membership/member.ts'
import type { Memberlist } from '../../membership/memberlist.ts'

/**
 * Wall clocks that differ by less than this are treated as equal, because each measurement of the
 * offset gives a slightly different result.
 */
export const clockJitterMs = 2000

/**
 * A wall clock is considered to have been adjusted when it moves by more than this relative to the
 * monotonic clock.
 */
const clockStepThresholdMs = 50

/**
 * Three wall clocks: this node's, and the ones furthest behind and furthest ahead out of this
 * node's and its neighbours'. Each clock is stored as a base, which is the wall-clock time minus
 * this node's monotonic time.
 */
interface ClockBases {
  readonly local: number
  readonly earliest: number
  readonly latest: number
}

export class ExpiryClock {
  #bases: ClockBases

  constructor(
    private readonly memberlist: Memberlist,
    private readonly clock: Clock,
  ) {
    this.#bases = this.#measureBases()
  }

  /**
   * Measures the wall clocks of this node and its neighbours again. Returns true if a clock that
   * affects expiry has jumped, in which case the caller must check again which values have expired.
   */
  update(): boolean {
    const bases = this.#measureBases()
    const hasJumped = (name: keyof ClockBases): boolean =>
      Math.abs(bases[name] - this.#bases[name]) > clockStepThresholdMs
    if (!hasJumped('local') && !hasJumped('earliest') && !hasJumped('latest')) return false

    this.#bases = bases
    return true
  }

  /** Returns the expiry time for a value written now, by the clock that is furthest ahead. */
  expiresAtFor(ttlMs: number): number {
    const { local, latest } = this.#bases
    return Math.round(this.clock.wallMs() + (latest - local) + ttlMs)
  }

  /** Returns the time on the monotonic clock at which a value is hidden. */
  hiddenAt({ expiresAt, upperBoundAt }: Expiry): number {
    return Math.min(upperBoundAt, expiresAt - this.#bases.earliest)
  }

  /**
   * Returns the time on this node's wall clock at which a value is hidden. If all servers' clocks
   * agree, the result is exactly the expiry time that the value's author set.
   */
  hiddenAtWallMs({ expiresAt, upperBoundAt }: Expiry): number {
    const { local, earliest } = this.#bases
    const localExpiresAt = expiresAt + (local - earliest)
    const upperBoundWallMs = upperBoundAt + local
    return Math.round(
      upperBoundWallMs < localExpiresAt - 2 * clockStepThresholdMs
        ? upperBoundWallMs
        : localExpiresAt,
    )
  }

  #measureBases(): ClockBases {
    const local = this.clock.wallMs() - this.clock.now()
    const skewedBases = this.memberlist
      .neighbours()
      // Expiry follows the clock that is furthest behind, so a new neighbour whose clock is behind
      // makes expired values visible again. That neighbour may have deleted some of those values.
      // Ignore its clock until a sync has delivered the deletions, so that deleted values do not
      // reappear.
      .filter((member) => isSynced(member) || (member.sync.wallClockBaseMs ?? local) > local)
      .flatMap(({ sync }) => sync.wallClockBaseMs ?? [])
      .filter((base) => Math.abs(base - local) > clockJitterMs)
    return {
      local,
      earliest: Math.min(local, ...skewedBases),
      latest: Math.max(local, ...skewedBases),
    }
  }
}
