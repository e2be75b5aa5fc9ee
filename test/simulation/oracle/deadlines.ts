/**
 * Decides by when the nodes must have dropped a server that has failed, from the record of the
 * faults alone. The bounds are those of `src/manual/limits.md`.
 *
 * A _single fault_ hits a settled cluster, and nothing else happens until its short bound has
 * passed. All other faults _overlap_, and have the long bound. They can make a LAN server look far,
 * or leave it behind a relay, and the oracle does not predict whether they did.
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

/**
 * The time after the last of several overlapping faults in which all failed servers are dropped.
 * The README of `src/cluster/membership/liveness` derives it.
 */
export const longBoundMs = 240_000

/** How long a cluster must run without a fault, a partition or packet loss to be settled. */
export const clusterSettleMs = 12_000

/** How long a slow machine may take to receive a message, and then to withdraw the entries. */
export const withdrawalMs = 250

interface SingleFault {
  readonly at: number
  readonly deadline: number
}

export class DropDeadlines {
  readonly #singleFaults: SingleFault[] = []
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

  /** Returns the number of single faults whose deadline has passed. */
  singleFaultCount(now: number): number {
    return this.#singleFaults.filter(({ deadline }) => deadline < now).length
  }

  /** Records a fault after which a server must be dropped, within `shortBoundMs` if it is single. */
  recordFailure(now: number, shortBoundMs: number): void {
    const isSettled = now >= this.#settledAt
    this.recordDisturbance(now)
    if (isSettled) this.#singleFaults.push({ at: now, deadline: now + shortBoundMs + withdrawalMs })
  }

  /** Records any other fault, or the end of a fault, such as the start of a server. */
  recordDisturbance(now: number): void {
    if (now < (this.#singleFaults.at(-1)?.deadline ?? 0)) this.#singleFaults.pop()
    this.#lastFaultAt = now
    this.#settledAt = this.#isNetworkIntact ? now + clusterSettleMs : Infinity
  }

  /** Records whether the network is free of partitions and packet loss. Call it before the fault. */
  setNetworkIntact(isIntact: boolean): void {
    this.#isNetworkIntact = isIntact
  }

  /** Ends the deadlines of all earlier faults, so that a dropped server must stay dropped. */
  recordAllDropped(now: number): void {
    this.#allDroppedAt = now
  }

  /** Returns the deadline for a server that ended or became unreachable at `failedAt`. */
  deadlineOf(failedAt: number): number {
    const singleFault = this.#singleFaults.find(({ at }) => at === failedAt)
    if (singleFault !== undefined) return singleFault.deadline
    return failedAt < this.#allDroppedAt ? this.#allDroppedAt + withdrawalMs : this.longDeadline
  }
}
