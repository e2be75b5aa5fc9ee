/**
 * Holds what this node needs in order to connect to one member: the addresses at which the member
 * was found, and the state of the retries. The `Dialler` keeps the record up to date.
 */

/** Retry state for dialling one member or one address. */
export interface DialAttempts {
  /** When the next attempt is due. Undefined before the first attempt. */
  nextAt: number | undefined
  /** Number of consecutive failed attempts. */
  failures: number
}

/** An unbroken period during which mDNS discovery kept finding a member. */
export interface DiscoveryPeriod {
  readonly firstAt: number
  readonly lastAt: number
}

export class Contact {
  /**
   * Addresses at which discovery or a dial found the member, newest first. An address that the
   * local machine also has, such as Docker's bridge address, comes last.
   */
  addresses: readonly string[] = []
  /** When the member was last found, by mDNS discovery or by dialling a seed. */
  lastFoundAt = 0
  discoveryPeriod: DiscoveryPeriod | undefined
  /**
   * When the last connection to the member closed. Until then, the time at which the member was
   * added to the memberlist.
   */
  disconnectedAt: number
  /** Remote address of the current or last connection, as a multiaddress without the port. */
  lastRemoteHost: string | undefined
  /**
   * Number of connections opened with the member since this node last completed a sync with it. A
   * growing count means that the connections open, but do not work.
   */
  connectionsWithoutSync = 0
  /** Retry state for dialling the member. The state is reset whenever `backoffStartedAt` moves. */
  attempts: DialAttempts = { nextAt: undefined, failures: 0 }
  #returnedAt = 0

  constructor(addedAt: number) {
    this.disconnectedAt = addedAt
  }

  /**
   * The time from which the dial backoff is measured: when the member's last connection closed,
   * when discovery started to find the member again, or when it returned from the dead, whichever
   * is latest.
   */
  get backoffStartedAt(): number {
    return Math.max(this.disconnectedAt, this.discoveryPeriod?.firstAt ?? 0, this.#returnedAt)
  }

  recordDisconnect(now: number): void {
    const { backoffStartedAt } = this
    this.disconnectedAt = now
    this.#resetAttemptsIfBackoffRestarted(backoffStartedAt)
  }

  recordDiscovery(discoveryPeriod: DiscoveryPeriod): void {
    const { backoffStartedAt } = this
    this.discoveryPeriod = discoveryPeriod
    this.#resetAttemptsIfBackoffRestarted(backoffStartedAt)
  }

  recordReturn(now: number): void {
    const { backoffStartedAt } = this
    this.#returnedAt = now
    this.#resetAttemptsIfBackoffRestarted(backoffStartedAt)
  }

  #resetAttemptsIfBackoffRestarted(previousBackoffStartedAt: number): void {
    if (this.backoffStartedAt > previousBackoffStartedAt) {
      this.attempts = { nextAt: undefined, failures: 0 }
    }
  }
}
