/**
 * Decides when replicated values with a time to live expire, even if the servers' wall clocks
 * disagree.
 *
 * The author of a value fixes its expiry time, using the clock that is furthest ahead among itself
 * and its neighbours. Readers compare that time with the clock that is furthest behind. A wrong
 * clock therefore never hides a value early, as long as a node with a correct clock is connected.
 *
 * To keep a wrong clock from extending a value's life indefinitely, each value also has an upper
 * bound on the monotonic clock. That bound is never earlier than the true expiry.
 */
import type { Expiry } from '../../../model/crdt/version.ts'
import type { Clock } from '../../environment.ts'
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
 * This node's wall clock, and the slowest and fastest wall clocks among it and its neighbours. Each
 * is expressed as its base: the time that it showed when this node's monotonic clock was 0.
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
   * Reads all clocks again. Returns true if one of them was adjusted, in which case the caller must
   * re-evaluate its expiring values.
   */
  update(): boolean {
    const bases = this.#measureBases()
    const hasMoved = (name: keyof ClockBases): boolean =>
      Math.abs(bases[name] - this.#bases[name]) > clockStepThresholdMs
    if (!hasMoved('local') && !hasMoved('earliest') && !hasMoved('latest')) return false

    this.#bases = bases
    return true
  }

  /**
   * Returns the expiry time for a value written now, according to the clock that is furthest ahead.
   */
  expiresAtFor(ttlMs: number): number {
    const { local, latest } = this.#bases
    return Math.round(this.clock.wallMs() + (latest - local) + ttlMs)
  }

  /** Returns the time on the monotonic clock from which a value is hidden as expired. */
  hiddenAt({ expiresAt, upperBoundAt }: Expiry): number {
    return Math.min(upperBoundAt, expiresAt - this.#bases.earliest)
  }

  /**
   * Returns the time on this node's wall clock at which a value will be hidden. If all clocks
   * agree, this is exactly the expiry time that the author wrote.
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
      // Expiry follows the slowest clock, so a neighbour with a slow clock makes expired values
      // visible again. Use its clock only after a sync has delivered its deletions, so that values
      // that it has deleted do not reappear.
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
