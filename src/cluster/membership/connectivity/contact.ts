/** Where a member can be dialled, and how the attempts and its connections have gone. */

/** A series of attempts to connect with a member or an address. */
export interface DialAttempts {
  /** Undefined before the first attempt. */
  nextAt: number | undefined
  /** How many in a row have failed. */
  failures: number
}

/** A time in which discovery has found a member regularly. */
export interface DiscoveryPeriod {
  readonly firstAt: number
  readonly lastAt: number
}

export class Contact {
  /**
   * Where discovery or a dial found it: the newest first, and last those that this host has too.
   */
  addresses: readonly string[] = []
  /** When discovery or a dial found it last. */
  lastFoundAt = 0
  discoveryPeriod: DiscoveryPeriod | undefined
  /** When its last connection closed, or when it was listed. */
  disconnectedAt: number
  /** The address from which that connection came, without a port. */
  host: string | undefined
  /** How many connections it has had since a sync with it was completed. */
  connectionsWithoutSync = 0
  /** The attempts since `lostAt`. */
  attempts: DialAttempts = { nextAt: undefined, failures: 0 }

  constructor(listedAt: number) {
    this.disconnectedAt = listedAt
  }

  /** When its last connection closed, or when discovery began to find it again. */
  get lostAt(): number {
    return Math.max(this.disconnectedAt, this.discoveryPeriod?.firstAt ?? 0)
  }

  recordDisconnect(now: number): void {
    const { lostAt } = this
    this.disconnectedAt = now
    this.#resetAttemptsIfLostSince(lostAt)
  }

  recordDiscovery(discoveryPeriod: DiscoveryPeriod): void {
    const { lostAt } = this
    this.discoveryPeriod = discoveryPeriod
    this.#resetAttemptsIfLostSince(lostAt)
  }

  #resetAttemptsIfLostSince(previousLostAt: number): void {
    if (this.lostAt > previousLostAt) this.attempts = { nextAt: undefined, failures: 0 }
  }
}
