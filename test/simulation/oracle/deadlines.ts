/**
 * Decides by when the nodes must have dropped a server that has failed, from the record of the
 * faults alone. The bounds are those of `src/manual/limits.md`, and `test/README.md` has the table.
 *
 * A _single fault_ hits a settled cluster, and nothing else happens until its short bound has
 * passed. All other faults _overlap_. Packet loss can make a LAN server look far, and the oracle
 * does not predict whether it did.
 */

/** The time in which all other nodes drop a server after a single fault. */
export const shortBoundsMs = {
  stop: 0,
  crash: 1650,
  silence: 3000,
  /** Many servers are silent at once. The bound is that for up to ten servers. */
  partition: 5000,
  /** Any of these during packet loss. */
  packetLoss: 5000,
} as const

/** The time for overlapping faults without recent packet loss, not counting an announced restart. */
const overlapBoundMs = 10_000

/**
 * The time for a server that still looks far, because a fault came between a slow first handshake and
 * the first ping. It includes a second for the stalls of a node that has just started.
 */
export const farBoundMs = 16_000

/** The same after a handshake that waited for a suspended machine, and so gave the longest timeout. */
const stalledBoundMs = 61_000

/**
 * The time after the last fault in which all failed servers are dropped, even after packet loss.
 * The README of `src/engine/membership/liveness` derives it.
 */
export const longBoundMs = 240_000

/**
 * How long a cluster must run without a fault, a partition or packet loss to be settled. Packet loss
 * is _recent_ for this long.
 */
const clusterSettleMs = 12_000

/** How long a slow machine may take to receive a message, and then to withdraw the entries. */
export const withdrawalMs = 250

/** The packet loss rate up to which no healthy server may be dropped. A higher rate is _heavy_. */
export const maxToleratedLoss = 0.02

/** The rows of the table of deadlines. */
export const deadlineKinds = {
  single: 'a single fault, the short bounds',
  overlapping: `overlapping faults, ${overlapBoundMs / 1000} s`,
  lossy: 'recent packet loss, the long bound',
  heavyLoss: 'recent heavy loss, the long bound also for late values',
} as const
export type DeadlineKind = keyof typeof deadlineKinds

export interface Deadline {
  readonly kind: DeadlineKind
  readonly at: number
}

/** Events after a failure that can delay one node's verdict. */
interface Viewpoint {
  /** When the node last started or resumed. */
  readonly runningSince?: number
  /** When the last node lost contact with the server. That node can pass its evidence on. */
  readonly lastContactAt?: number
  /** When a fault last hit a connection to the server before the node could measure it. */
  readonly interruptedAt?: number
  /** The same for a connection whose handshake had waited for the server to resume. */
  readonly stalledAt?: number
}

interface Period {
  readonly from: number
  to: number
}

const overlaps = (a: Period, b: Period): boolean => a.from <= b.to && b.from <= a.to

export class DropDeadlines {
  /** Each period ends with the fault's deadline. */
  readonly #singleFaults: Period[] = []
  readonly #announcedRestarts: Period[] = []
  readonly #lossPeriods: (Period & { readonly rate: number })[] = []
  #lastFaultAt = 0
  /** From when the cluster is settled, unless something else happens. */
  #settledAt = clusterSettleMs
  /** When the nodes were last seen to have dropped all failed servers. */
  #allDroppedAt = -Infinity
  #isNetworkIntact = true

  get settledAt(): number {
    return this.#settledAt
  }

  /** The deadline that the long bound gives, unless another fault follows. */
  get longDeadline(): number {
    return this.#lastFaultAt + longBoundMs
  }

  /** Records a fault after which a server must be dropped, within `shortBoundMs` if it is single. */
  recordFailure(now: number, shortBoundMs: number): void {
    const isSettled = now >= this.#settledAt
    this.recordDisturbance(now)
    if (isSettled) this.#singleFaults.push({ from: now, to: now + shortBoundMs + withdrawalMs })
  }

  /** Records any other fault, or the end of a fault, such as the start of a server. */
  recordDisturbance(now: number): void {
    if (now < (this.#singleFaults.at(-1)?.to ?? 0)) this.#singleFaults.pop()
    this.#lastFaultAt = now
    this.#settledAt = this.#isNetworkIntact ? now + clusterSettleMs : Infinity
  }

  recordAnnouncedRestart(now: number, returnMs: number): void {
    this.#announcedRestarts.push({ from: now, to: now + returnMs })
  }

  /** Records the state of the network. Call it before recording the fault that has changed it. */
  recordNetwork(now: number, { isCut, loss }: { isCut: boolean; loss: number }): void {
    this.#isNetworkIntact = !isCut && loss === 0

    const previous = this.#lossPeriods.at(-1)
    if (loss === (previous?.rate ?? 0)) return
    if (previous !== undefined) previous.to = now
    this.#lossPeriods.push({ from: now, to: Infinity, rate: loss })
  }

  /** Ends the deadlines of all earlier faults, so that a dropped server must stay dropped. */
  recordAllDropped(now: number): void {
    this.#allDroppedAt = now
  }

  /** Returns the deadline for a server that ended or became unreachable at `failedAt`. */
  deadlineOf(failedAt: number, viewpoint: Viewpoint = {}): Deadline {
    const { kind, at } = this.#choose(failedAt, viewpoint)
    const wasDropped = Math.max(failedAt, viewpoint.runningSince ?? 0) < this.#allDroppedAt
    return { kind, at: wasDropped ? Math.min(at, this.#allDroppedAt + withdrawalMs) : at }
  }

  /**
   * Returns whether a change that was due at `dueAt` may still be late or missing. Under heavy loss,
   * TCP can hold a message for many seconds, and the receiver cannot tell its age.
   */
  mayBeLate(now: number, dueAt: number = now): boolean {
    const endsAt = dueAt < this.#allDroppedAt ? this.#allDroppedAt : this.longDeadline
    const delivery = { from: dueAt, to: Math.min(now, dueAt + overlapBoundMs) }
    return now < endsAt && this.#recentLoss(delivery) > maxToleratedLoss
  }

  #choose(
    failedAt: number,
    {
      runningSince = 0,
      lastContactAt = 0,
      interruptedAt = -Infinity,
      stalledAt = -Infinity,
    }: Viewpoint,
  ): Deadline {
    // For a node that starts or resumes after the failure, two faults overlap.
    const noticeableAt = Math.max(failedAt, runningSince)
    const singleFault = this.#singleFaults.find(({ from }) => from === noticeableAt)
    // If the server fails again on the other side of a partition, the healing brings newer evidence.
    if (singleFault !== undefined && lastContactAt <= singleFault.to) {
      return { kind: 'single', at: singleFault.to }
    }

    // The restart may be that of the server itself, or of its relay.
    const wait = { from: failedAt, to: Math.max(noticeableAt, lastContactAt) + overlapBoundMs }
    const restarts = this.#announcedRestarts.filter((restart) => overlaps(restart, wait))
    wait.to += Math.max(0, ...restarts.map(({ from, to }) => to - from))

    if (failedAt < interruptedAt + farBoundMs) wait.to = Math.max(wait.to, failedAt + farBoundMs)
    if (Math.abs(failedAt - stalledAt) < farBoundMs) {
      wait.to = Math.max(wait.to, failedAt + stalledBoundMs)
    }

    const loss = this.#recentLoss(wait)
    if (loss === 0) return { kind: 'overlapping', at: wait.to }
    return { kind: loss > maxToleratedLoss ? 'heavyLoss' : 'lossy', at: this.longDeadline }
  }

  /** Returns the highest rate of packet loss during a period, or shortly before it. */
  #recentLoss({ from, to }: Period): number {
    const period = { from: from - clusterSettleMs, to }
    const losses = this.#lossPeriods.filter((loss) => overlaps(loss, period))
    return Math.max(0, ...losses.map(({ rate }) => rate))
  }
}
