/**
 * The clocks by which lasting values expire. The author of a value fixes one expiry time. Where
 * clocks differ, it takes that time from the latest one that it knows, and readers judge it by the
 * earliest. So no wrong clock hides a value early while a right one is in reach.
 *
 * The ceiling keeps a value from staying too long meanwhile. It is on the monotonic clock, and
 * never before the true end.
 */
import type { Expiry } from '../../../model/crdt/version.ts'
import type { Clock } from '../../environment.ts'
import { isSynced } from '../../membership/member.ts'
import type { Memberlist } from '../../membership/memberlist.ts'

/** Clocks that differ by less are equal, since each measurement of them gives another result. */
export const clockJitterMs = 2000

/** A wall clock has been set if it has moved by more against the monotonic one. */
const clockStepThresholdMs = 50

/** Each clock is given as its base: what it showed when the monotonic clock showed 0. */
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
   * Reads all clocks again. Returns whether one has been set, so that values end at other times.
   */
  update(): boolean {
    const bases = this.#measureBases()
    const hasMoved = (name: keyof ClockBases): boolean =>
      Math.abs(bases[name] - this.#bases[name]) > clockStepThresholdMs
    if (!hasMoved('local') && !hasMoved('earliest') && !hasMoved('latest')) return false

    this.#bases = bases
    return true
  }

  /** The expiry time of a value that is set now. */
  expiresAtFor(ttlMs: number): number {
    const { local, latest } = this.#bases
    return Math.round(this.clock.wallMs() + (latest - local) + ttlMs)
  }

  /** From when on a value is hidden, on the monotonic clock. */
  hiddenAt({ expiresAt, upperBoundAt }: Expiry): number {
    return Math.min(upperBoundAt, expiresAt - this.#bases.earliest)
  }

  /** When a value is hidden, by this node's wall clock: the author's time, if clocks agree. */
  wallMsOf({ expiresAt, upperBoundAt }: Expiry): number {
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
      // An earlier clock shows hidden values again, so the tombstones of its node must come first.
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
