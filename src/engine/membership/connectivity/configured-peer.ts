/** Resolves the host names in the `peers` option, and looks them up again from time to time. */
import type { Clock } from '../../basics/clock.ts'
import { isDnsAddress } from '../../network/address.ts'
import type { Network } from '../../network/network.ts'
import type { Telemetry } from '../../basics/telemetry.ts'

/**
 * Interval between lookups of a name. The fast interval applies while this node has no connections,
 * or while one of the name's addresses fails, because servers may have been added or moved.
 */
const lookupIntervalMs = { fast: 3000, normal: 30_000 }

/** How long startup waits for a lookup. That is enough for a name server across a WAN link. */
const dnsTimeoutMs = 1500

/** One entry of the `peers` option. */
export class ConfiguredPeer {
  /** The addresses for which the entry stands. Undefined until its first lookup has finished. */
  addresses: readonly string[] | undefined
  /** Until when a starting node can expect the first lookup to finish. */
  readonly deadline: number
  /** When the last lookup finished. Infinity during a lookup, and if the entry needs none. */
  #lookedUpAt: number
  #wasLookupSlow = true

  constructor(
    readonly entry: string,
    private readonly network: Pick<Network, 'lookUp'>,
    private readonly clock: Clock,
  ) {
    const needsLookup = isDnsAddress(entry)
    this.addresses = needsLookup ? undefined : [entry]
    this.deadline = clock.now() + dnsTimeoutMs
    this.#lookedUpAt = needsLookup ? Number.NEGATIVE_INFINITY : Number.POSITIVE_INFINITY
  }

  /** The system's resolver reports a timeout like a missing name, so only its duration tells. */
  get isNameServerSilent(): boolean {
    return (this.addresses ?? []).length === 0 && this.#wasLookupSlow
  }

  nextLookupAt(pace: keyof typeof lookupIntervalMs): number {
    return this.#lookedUpAt + lookupIntervalMs[pace]
  }

  async lookUp(telemetry: Telemetry): Promise<void> {
    const startedAt = this.clock.now()
    this.#lookedUpAt = Number.POSITIVE_INFINITY
    try {
      this.addresses = await this.network.lookUp(this.entry)
    } catch (error) {
      // Keep the previous addresses when a lookup fails.
      telemetry.onFailure(`the DNS lookup of ${this.entry}`, error)
      this.addresses ??= []
    }
    this.#lookedUpAt = this.clock.now()
    this.#wasLookupSlow = this.#lookedUpAt - startedAt > dnsTimeoutMs
  }
}
