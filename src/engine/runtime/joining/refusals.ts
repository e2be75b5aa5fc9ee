/**
 * Tracks the configured peers that refuse this node's cluster key or cluster name. Servers that only
 * mDNS has found do not count, because separate clusters can share a network.
 */
import type { Clock } from '../../basics/clock.ts'
import type { Seed } from '../../membership/connectivity/seed.ts'
import type { Seeds } from '../../membership/connectivity/seeds.ts'
import { formatPeerAddress, hostOf } from '../../network/address.ts'
import type { ConnectFailure } from '../../network/network.ts'
import type { Lack } from './completeness.ts'

/** A peer that has not refused this node for this long is gone. Seeds are dialled more often. */
const refusalExpiryMs = 60_000

/**
 * The network needs twice as long as a failed handshake took, and 750 ms more, to find its cause,
 * and only a second failure counts as a refusal. On a busy machine the node joins before that, so
 * wait for this many handshakes, however slow.
 */
const diagnosedAfterHandshakes = 5

export interface RefusalsDependencies {
  readonly seeds: Pick<Seeds, 'configured'>
  readonly clock: Clock
}

interface Refusal {
  readonly lack: Lack
  readonly expiresAt: number
}

export class Refusals {
  readonly #latestBySeed = new WeakMap<Seed, Refusal>()
  /** The seeds whose handshakes fail because no node is behind the port, as with Docker's proxy. */
  readonly #seedsWithoutNode = new WeakSet<Seed>()

  constructor(private readonly deps: RefusalsDependencies) {}

  /** A recent refusal by a configured peer that is not connected. */
  get current(): Lack | undefined {
    const refusals = this.#unreachedSeeds().flatMap((seed) => this.#latestBySeed.get(seed) ?? [])
    return refusals.find(({ expiresAt }) => this.deps.clock.now() < expiresAt)?.lack
  }

  /** Whether a handshake fails for a reason that may turn out to be a refusal. */
  get isDiagnosing(): boolean {
    return this.#unreachedSeeds()
      .filter((seed) => !this.#seedsWithoutNode.has(seed))
      .some((seed) => awaitsDiagnosis(seed, this.deps.clock.now()))
  }

  onConnectFailure({ kind, host }: ConnectFailure): void {
    if (kind === 'port-taken') return

    const expiresAt = this.deps.clock.now() + refusalExpiryMs
    for (const seed of this.#unreachedSeeds()) {
      // A failure names only the host. If the configured port has accepted no connection, the
      // failure concerns another cluster's node on the same host.
      if (hostOf(seed.address) !== host || !seed.hasAccepted) continue

      const server = formatPeerAddress(seed.address)
      if (kind === 'no-node') this.#seedsWithoutNode.add(seed)
      else this.#latestBySeed.set(seed, { lack: { cause: kind, server }, expiresAt })
    }
  }

  #unreachedSeeds(): Seed[] {
    return this.deps.seeds.configured.filter(({ phase }) => phase !== 'reached')
  }
}

/** Returns whether the seed's port answers, but its dials fail for a reason that is still unknown. */
function awaitsDiagnosis(seed: Seed, now: number): boolean {
  const { phase, failures, failedHandshakes, deadline } = seed
  const isBeingRedialled = failures > 0 && now < deadline
  return (phase === 'unusable' || isBeingRedialled) && failedHandshakes < diagnosedAfterHandshakes
}
