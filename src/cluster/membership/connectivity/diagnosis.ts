/** Finds out why this node has no connection with others, or one that carries no states. */
import type { Clock } from '../../environment.ts'
import { sortRemoteFirst, hostOf, isLoopback } from '../../network/address.ts'
import type { Network, ConnectFailure } from '../../network/network.ts'
import type { Member } from '../member.ts'
import type { Memberlist } from '../memberlist.ts'
import type { Dialler } from './dialler.ts'

/** A node is alone for this long before it gives causes. Two servers need a second to meet. */
const isolationDelayMs = 6000

/** A cause is over if it has not recurred for this time. No pause between dials is longer. */
const failureExpiryMs = 60_000

const maxRecordedFailures = 20

/** A member is stalled after this many connections in a row close before their first sync. */
const stalledConnectionThreshold = 2

/** Why this node is alone. */
export type IsolationCause =
  | ConnectFailure
  /** Discovery finds a server at this address, and no dial reaches it. */
  | { readonly kind: 'firewall'; readonly address: string }
  /** No server answers at this address or name of the option `peers`. */
  | { readonly kind: 'unanswered'; readonly address: string }
  /** This node has only a loopback address. */
  | { readonly kind: 'offline' }

export type Isolation =
  | { readonly kind: 'none' }
  | { readonly kind: 'alone'; readonly causes: readonly IsolationCause[] }
  /** There is no sign of any other server, so this one may be the only one. */
  | { readonly kind: 'unheard'; readonly isOffline: boolean }

export interface ConnectivityDiagnosisOptions {
  readonly memberlist: Memberlist
  readonly dialler: Pick<Dialler, 'seeds' | 'unreachableMembers'>
  readonly network: Pick<Network, 'addresses'>
  readonly clock: Clock
  /** Whether this node looks for others on the local network. */
  readonly isSearching: boolean
  /**
   * The far servers of the last run get this time more, since a full link loses the first dials.
   */
  readonly farTimeoutMs: number
}

interface RecordedFailure {
  readonly failure: ConnectFailure
  readonly recordedAt: number
}

export class ConnectivityDiagnosis {
  /** By kind and host. */
  readonly #recordedFailures = new Map<string, RecordedFailure>()
  /** When another member was live last. */
  #lastPeerLiveAt: number

  constructor(private readonly options: ConnectivityDiagnosisOptions) {
    this.#lastPeerLiveAt = options.clock.now() + options.farTimeoutMs
  }

  onConnectFailure(failure: ConnectFailure): void {
    const id = `${failure.kind} ${failure.host}`
    const previous = this.#recordedFailures.get(id)?.failure
    if (previous === undefined && this.#recordedFailures.size >= maxRecordedFailures) return

    // Only some packets of a server tell the name of its cluster.
    const isLessExact = failure.kind === 'cluster-name' && failure.cluster === undefined
    const mostExact = isLessExact ? (previous ?? failure) : failure
    this.#recordedFailures.set(id, { failure: mostExact, recordedAt: this.options.clock.now() })
  }

  /** Call it once for each heartbeat. */
  tick(): void {
    const { memberlist, clock } = this.options
    const now = clock.now()
    if (memberlist.live().length > 1) this.#lastPeerLiveAt = now
    if (now < this.#lastPeerLiveAt + isolationDelayMs) return

    for (const [id, recorded] of this.#recordedFailures) {
      if (!this.#isCurrent(recorded, now)) this.#recordedFailures.delete(id)
    }
  }

  /** The members whose connections open, and close again before a sync is complete. */
  stalledMembers(): Member[] {
    const now = this.options.clock.now()
    return this.options.memberlist.others().filter(({ contact, isConnected }) => {
      const failedCount = contact.connectionsWithoutSync - (isConnected ? 1 : 0)
      const isRecent = isConnected || now < contact.disconnectedAt + failureExpiryMs
      return failedCount >= stalledConnectionThreshold && isRecent
    })
  }

  isolation(): Isolation {
    const { memberlist, dialler, network, clock, isSearching } = this.options
    const now = clock.now()
    if (memberlist.live().length > 1 || now < this.#lastPeerLiveAt + isolationDelayMs) {
      return { kind: 'none' }
    }

    const ownAddresses = network.addresses()
    const isOffline = isSearching && ownAddresses.every(isLoopback)
    const causes = this.#findCauses(ownAddresses, now)
    if (causes.length > 0) {
      return { kind: 'alone', causes: isOffline ? [{ kind: 'offline' }, ...causes] : causes }
    }

    // Other servers have stopped, or this node is still trying to connect with them.
    const isExplained = memberlist.others().length > 0 || dialler.seeds.isConnecting
    return isSearching && !isExplained ? { kind: 'unheard', isOffline } : { kind: 'none' }
  }

  #findCauses(ownAddresses: readonly string[], now: number): IsolationCause[] {
    const { memberlist, dialler } = this.options
    const failures = this.#relevantFailures(now)
    const isExplained = (address: string): boolean =>
      failures.some(({ host }) => host === hostOf(address))

    const unreachable = dialler.unreachableMembers().map(({ contact }) => contact.addresses)
    const firewalls = unreachable
      .filter((addresses) => !addresses.some(isExplained))
      .flatMap((addresses) => firewallCauseOf(addresses, ownAddresses))

    // A server that said goodbye needs no explanation.
    const hasGoodbye = memberlist.others().some(({ status }) => status === 'left')
    const unanswered = (hasGoodbye ? [] : dialler.seeds.unanswered)
      .filter((address) => !isExplained(address) && !unreachable.flat().includes(address))
      .map((address): IsolationCause => ({ kind: 'unanswered', address }))

    return [...failures, ...firewalls, ...unanswered]
  }

  /**
   * Servers of other clusters explain nothing when those of this one have stopped. But one of these
   * can have been set up again, with another key.
   */
  #relevantFailures(now: number): ConnectFailure[] {
    const others = this.options.memberlist.others()
    const hosts = others.flatMap(({ description }) => description?.addresses ?? []).map(hostOf)

    return [...this.#recordedFailures.values()]
      .filter((recorded) => this.#isCurrent(recorded, now))
      .map(({ failure }) => failure)
      .filter(
        ({ kind, host }) => kind === 'port-taken' || hosts.length === 0 || hosts.includes(host),
      )
  }

  #isCurrent({ failure, recordedAt }: RecordedFailure, now: number): boolean {
    return (
      failure.kind === 'port-taken' ||
      recordedAt >= Math.max(this.#lastPeerLiveAt, now - failureExpiryMs)
    )
  }
}

/**
 * Discovery reports the addresses of a server in changing order, and the cause must stay the same.
 */
function firewallCauseOf(
  addresses: readonly string[],
  ownAddresses: readonly string[],
): IsolationCause[] {
  const sorted = addresses.toSorted((a, b) => a.localeCompare(b, 'en', { numeric: true }))
  const [address] = sortRemoteFirst(sorted, ownAddresses)
  return address === undefined ? [] : [{ kind: 'firewall', address }]
}
