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
const stepMs = 50

/** Each clock is given as its base: what it showed when the monotonic clock showed 0. */
interface Bases {
  readonly own: number
  readonly earliest: number
  readonly latest: number
}

export class ExpiryClock {
  #bases: Bases

  constructor(
    private readonly memberlist: Memberlist,
    private readonly clock: Clock,
  ) {
    this.#bases = this.#measure()
  }

  /**
   * Reads all clocks again. Returns whether one has been set, so that values end at other times.
   */
  update(): boolean {
    const bases = this.#measure()
    const hasMoved = (name: keyof Bases): boolean =>
      Math.abs(bases[name] - this.#bases[name]) > stepMs
    if (!hasMoved('own') && !hasMoved('earliest') && !hasMoved('latest')) return false

    this.#bases = bases
    return true
  }

  /** The expiry time of a value that is set now. */
  expiresAtFor(ttlMs: number): number {
    const { own, latest } = this.#bases
    return Math.round(this.clock.wallMs() + (latest - own) + ttlMs)
  }

  /** From when on a value is hidden, on the monotonic clock. */
  hiddenAt({ expiresAt, ceilingAt }: Expiry): number {
    return Math.min(ceilingAt, expiresAt - this.#bases.earliest)
  }

  /** When a value is hidden, by this node's wall clock: the author's time, if clocks agree. */
  wallMsOf({ expiresAt, ceilingAt }: Expiry): number {
    const { own, earliest } = this.#bases
    const judgedMs = expiresAt + (own - earliest)
    const ceilingMs = ceilingAt + own
    return Math.round(ceilingMs < judgedMs - 2 * stepMs ? ceilingMs : judgedMs)
  }

  #measure(): Bases {
    const own = this.clock.wallMs() - this.clock.now()
    const differing = this.memberlist
      .neighbours()
      // An earlier clock shows hidden values again, so the tombstones of its node must come first.
      .filter((member) => isSynced(member) || (member.sync.wallBaseMs ?? own) > own)
      .flatMap(({ sync }) => sync.wallBaseMs ?? [])
      .filter((base) => Math.abs(base - own) > clockJitterMs)
    return { own, earliest: Math.min(own, ...differing), latest: Math.max(own, ...differing) }
  }
}
