/**
 * Detects that a starting node is locked out: it has none of the cluster's values, because a
 * configured peer refuses its cluster key. Such a node still joins, and works on its own. It must
 * not be reported as ready, though, or a rolling update would stop the nodes that have the values.
 *
 * The `alone` alarm names the same cause, but only begins some seconds after the node has joined.
 */
import type { Clock } from '../environment.ts'
import type { Seeds } from '../membership/connectivity/seeds.ts'
import { hostOf } from '../network/address.ts'
import type { ConnectFailure } from '../network/network.ts'
import type { SyncClient } from '../replication/sync/client.ts'
import type { NodeStore } from '../storage/node-store.ts'
import type { Readiness } from './readiness.ts'

/** A host that has not refused the key for this long is gone. Seeds are dialled more often. */
const refusalExpiryMs = 60_000

export interface KeyRefusalsDependencies {
  readonly seeds: Pick<Seeds, 'all'>
  readonly readiness: Pick<Readiness, 'hasJoined'>
  readonly syncClient: Pick<SyncClient, 'firstSyncAt'>
  readonly store: Pick<NodeStore, 'hasCompleteState'>
  readonly clock: Clock
}

export class KeyRefusals {
  #latest: { readonly host: string; readonly refusedAt: number } | undefined

  constructor(private readonly deps: KeyRefusalsDependencies) {}

  /** The host of a configured peer that locks this node out, or undefined if there is none. */
  get refusingHost(): string | undefined {
    const { syncClient, store, clock } = this.deps
    const hasValues = syncClient.firstSyncAt !== undefined || store.hasCompleteState
    if (hasValues || this.#latest === undefined) return undefined

    const { host, refusedAt } = this.#latest
    return clock.now() < refusedAt + refusalExpiryMs ? host : undefined
  }

  onConnectFailure({ kind, host }: ConnectFailure): void {
    const { seeds, readiness, clock } = this.deps
    // A node that was ready stays ready. It may be the only one with values, and the host with the
    // other key its intended replacement.
    const wasReady = readiness.hasJoined && this.refusingHost === undefined
    if (kind !== 'cluster-key' || wasReady) return

    const isConfigured = seeds.all.some(
      (seed) => seed.isConfigured && hostOf(seed.address) === host,
    )
    if (isConfigured) this.#latest = { host, refusedAt: clock.now() }
  }
}
