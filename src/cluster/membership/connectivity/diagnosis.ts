/**
 * Diagnoses connectivity problems for the alarms: why this node is isolated, and which members
 * connect but never complete a sync.
 */
import type { Clock } from '../../environment.ts'
import { sortRemoteFirst, hostOf, isLoopback } from '../../network/address.ts'
import type { Network, ConnectFailure } from '../../network/network.ts'
import type { Member } from '../member.ts'
import type { Memberlist } from '../memberlist.ts'
import type { Dialler } from './dialler.ts'

/**
 * How long this node must be alone before it reports isolation. Two servers normally need about a
 * second to find each other.
 */
const isolationDelayMs = 6000

/**
 * A connect failure is no longer reported if it has not recurred for this long. The dial backoff is
 * never longer, so a persistent failure does not expire.
 */
const failureExpiryMs = 60_000

const maxRecordedFailures = 20

/** A member is stalled after this many connections in a row close before their first sync. */
const stalledConnectionThreshold = 2

/** A reason why this node has no live peers. */
export type IsolationCause =
  | ConnectFailure
  /** Discovery finds a server at this address, but every dial to it fails. */
  | { readonly kind: 'firewall'; readonly address: string }
  /** No server responds at this address or host name from the `peers` option. */
  | { readonly kind: 'unanswered'; readonly address: string }
  /** This node has only a loopback address. */
  | { readonly kind: 'offline' }

export type Isolation =
  | { readonly kind: 'none' }
  | { readonly kind: 'alone'; readonly causes: readonly IsolationCause[] }
  /** This node has seen no sign of any other server, so it may simply be the only one. */
  | { readonly kind: 'unheard'; readonly isOffline: boolean }

export interface ConnectivityDiagnosisOptions {
  readonly memberlist: Memberlist
  readonly dialler: Pick<Dialler, 'seeds' | 'unreachableMembers'>
  readonly network: Pick<Network, 'addresses'>
  readonly clock: Clock
  /** Whether this node searches for other nodes on the local network. */
  readonly isSearching: boolean
  /**
   * Extra time after startup before isolation is reported, for the far (WAN) servers known from
   * before the restart. A saturated link can drop the first dials.
   */
  readonly farTimeoutMs: number
}

interface RecordedFailure {
  readonly failure: ConnectFailure
  readonly recordedAt: number
}

export class ConnectivityDiagnosis {
  /** Recent connect failures, keyed by kind and host. */
  readonly #recordedFailures = new Map<string, RecordedFailure>()
  /**
   * When any other member was last live. Starts `farTimeoutMs` in the future, to delay the first
   * report.
   */
  #lastPeerLiveAt: number

  constructor(private readonly options: ConnectivityDiagnosisOptions) {
    this.#lastPeerLiveAt = options.clock.now() + options.farTimeoutMs
  }

  onConnectFailure(failure: ConnectFailure): void {
    const id = `${failure.kind} ${failure.host}`
    const previous = this.#recordedFailures.get(id)?.failure
    if (previous === undefined && this.#recordedFailures.size >= maxRecordedFailures) return

    // Only some of a server's mDNS packets carry its cluster name. Do not let a report without the
    // name overwrite a report that has it.
    const lacksClusterName = failure.kind === 'cluster-name' && failure.cluster === undefined
    const mostDetailed = lacksClusterName ? (previous ?? failure) : failure
    this.#recordedFailures.set(id, { failure: mostDetailed, recordedAt: this.options.clock.now() })
  }

  /**
   * Records whether any peer is live, and discards expired failures. Call this once per heartbeat.
   */
  tick(): void {
    const { memberlist, clock } = this.options
    const now = clock.now()
    if (memberlist.live().length > 1) this.#lastPeerLiveAt = now
    if (now < this.#lastPeerLiveAt + isolationDelayMs) return

    for (const [id, recorded] of this.#recordedFailures) {
      if (!this.#isCurrent(recorded, now)) this.#recordedFailures.delete(id)
    }
  }

  /**
   * Returns the members whose connections repeatedly open and then close before a sync completes.
   */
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

    // Being alone is not worth a report if this node has known other members, which may just have
    // stopped, or if it is still connecting to a configured peer.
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

    // If a member has left with a goodbye, an unanswered seed address is expected and is not
    // reported.
    const hasGoodbye = memberlist.others().some(({ status }) => status === 'left')
    const unanswered = (hasGoodbye ? [] : dialler.seeds.unanswered)
      .filter((address) => !isExplained(address) && !unreachable.flat().includes(address))
      .map((address): IsolationCause => ({ kind: 'unanswered', address }))

    return [...failures, ...firewalls, ...unanswered]
  }

  /**
   * Returns the recent connect failures that could explain why this node is alone. Once members are
   * known, failures with other hosts are skipped, because an unrelated cluster does not explain why
   * our own servers are gone. Failures with a member's host are included, because that server may
   * have been reinstalled with a different key.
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
 * Returns a `firewall` cause for one of a server's addresses. The addresses are sorted first,
 * because discovery reports them in varying order and the reported cause must be stable.
 */
function firewallCauseOf(
  addresses: readonly string[],
  ownAddresses: readonly string[],
): IsolationCause[] {
  const sorted = addresses.toSorted((a, b) => a.localeCompare(b, 'en', { numeric: true }))
  const [address] = sortRemoteFirst(sorted, ownAddresses)
  return address === undefined ? [] : [{ kind: 'firewall', address }]
}
