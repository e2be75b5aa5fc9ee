/**
 * Detects that a starting node is locked out: it has none of the cluster's values, because a
 * configured peer refuses its cluster key. Such a node still joins, and works on its own. It must
 * not be reported as ready, though, or a rolling update would stop the nodes that have the values.
 *
 * The `alone` alarm names the same cause, but only begins some seconds after the node has joined.
 */
import type { Clock } from '../environment.ts'
import type { Seed } from '../membership/connectivity/seed.ts'
import type { Seeds } from '../membership/connectivity/seeds.ts'
import { hostOf } from '../network/address.ts'
import type { ConnectFailure } from '../network/network.ts'
import type { SyncClient } from '../replication/sync/client.ts'
import type { NodeStore } from '../storage/node-store.ts'
import type { Readiness } from './readiness.ts'

/** A host that has not refused the key for this long is gone. Seeds are dialled more often. */
const refusalExpiryMs = 60_000

/**
 * The network needs twice as long as a failed handshake took, and 750 ms more, to find its cause.
 * On a busy machine the node joins before that, so wait for this many failures, however slow.
 */
const diagnosedAfterFailures = 4

export interface KeyRefusalsDependencies {
  readonly seeds: Pick<Seeds, 'all'>
  readonly readiness: Pick<Readiness, 'hasJoined'>
  readonly syncClient: Pick<SyncClient, 'firstSyncAt'>
  readonly store: Pick<NodeStore, 'hasCompleteState'>
  readonly clock: Clock
}

export class KeyRefusals {
  #latest: { readonly host: string; readonly refusedAt: number } | undefined
  /**
   * A node that was ready stays ready. It may be the only one with values, and a host with another
   * key its intended replacement.
   */
  #wasReady = false

  constructor(private readonly deps: KeyRefusalsDependencies) {}

  /** Why this node is locked out, or may be. Undefined if it is not. */
  get lockout(): string | undefined {
    const { syncClient, store, clock } = this.deps
    const hasValues = syncClient.firstSyncAt !== undefined || store.hasCompleteState
    if (hasValues || this.#wasReady) return undefined

    const now = clock.now()
    if (this.#latest !== undefined && now < this.#latest.refusedAt + refusalExpiryMs) {
      return `its peer ${this.#latest.host} refuses its cluster key: give both the same key`
    }

    const seed = this.#configuredSeeds().find((each) => awaitsDiagnosis(each, now))
    return seed && `the handshake with its peer ${hostOf(seed.address)} has failed`
  }

  onConnectFailure({ kind, host }: ConnectFailure): void {
    const isConfigured = this.#configuredSeeds().some(({ address }) => hostOf(address) === host)
    if (kind === 'cluster-key' && isConfigured) {
      this.#latest = { host, refusedAt: this.deps.clock.now() }
    }
  }

  /** Call this once per heartbeat. */
  tick(): void {
    if (this.deps.readiness.hasJoined && this.lockout === undefined) this.#wasReady = true
  }

  #configuredSeeds(): Seed[] {
    return this.deps.seeds.all.filter(({ isConfigured }) => isConfigured)
  }
}

/** Returns whether the seed's port answers, but its dials fail for a reason that is still unknown. */
function awaitsDiagnosis({ phase, failures, deadline }: Seed, now: number): boolean {
  const isBeingRedialled = failures > 0 && now < deadline
  return (phase === 'unusable' || isBeingRedialled) && failures < diagnosedAfterFailures
}
