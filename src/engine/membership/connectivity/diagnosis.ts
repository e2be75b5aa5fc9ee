/**
 * Diagnoses connectivity problems, so that alarms can explain them to the administrator. Finds
 * likely reasons why this node has no live peers, and finds the members whose connections keep
 * closing before a sync completes.
 */
import type { Clock } from '../../basics/clock.ts'
import { sortRemoteFirst, hostOf, isLoopback } from '../../network/address.ts'
import type { Network, ConnectFailure } from '../../network/network.ts'
import type { Member } from '../member.ts'
import type { Memberlist } from '../memberlist.ts'
import type { Seeds } from './seeds.ts'

/**
 * How long this node must be alone before it reports isolation. Two servers normally need about a
 * second to find each other.
 */
const isolationDelayMs = 6000

/**
 * A failure to connect to a host, or to sync with a member, is no longer reported if it has not
 * recurred for this long. Dials are retried more often than this, so a persistent failure keeps
 * being reported.
 */
const failureExpiryMs = 60_000

const maxRecordedFailures = 20

/**
 * How long dials must fail before a member is reported as unreachable. Brief failures are normal
 * while a server starts or a network recovers.
 */
const unreachableAfterMs = 3000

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
  readonly seeds: Pick<Seeds, 'progress' | 'unanswered' | 'hasFailed' | 'of'>
  readonly network: Pick<Network, 'addresses'>
  readonly clock: Clock
  /** Whether this node searches for other nodes on the local network. */
  readonly isMdnsEnabled: boolean
  /**
   * Extra time after startup before this node may report that it is isolated. Used if the node had
   * far members before it restarted, because a saturated WAN link can drop the first dials.
   */
  readonly startupGraceMs: number
}

interface RecordedFailure {
  readonly failure: ConnectFailure
  readonly recordedAt: number
}

export class ConnectivityDiagnosis {
  /** Recent connect failures, keyed by kind and host. */
  readonly #recordedFailures = new Map<string, RecordedFailure>()
  /** When this node last had a live peer, or else when it started. */
  #lastPeerLiveAt: number
  /** Until when this node gives its first peer time to connect across a slow link. */
  #graceEndsAt: number

  constructor(private readonly options: ConnectivityDiagnosisOptions) {
    this.#lastPeerLiveAt = options.clock.now()
    this.#graceEndsAt = this.#lastPeerLiveAt + options.startupGraceMs + isolationDelayMs
  }

  onConnectFailure(failure: ConnectFailure): void {
    const id = `${failure.kind} ${failure.host}`
    const previous = this.#recordedFailures.get(id)?.failure
    if (previous === undefined && this.#recordedFailures.size >= maxRecordedFailures) return

    // A server of another cluster was found, but only some of its mDNS packets say which cluster
    // that is. Do not let a report without the cluster name overwrite a report that has it.
    const lacksClusterName = failure.kind === 'cluster-name' && failure.cluster === undefined
    const mostDetailed = lacksClusterName ? (previous ?? failure) : failure
    this.#recordedFailures.set(id, { failure: mostDetailed, recordedAt: this.options.clock.now() })
  }

  /**
   * Records whether any peer is live. While this node is isolated, also discards expired failures.
   * Call this once per heartbeat.
   */
  tick(): void {
    const { memberlist, clock } = this.options
    const now = clock.now()
    if (memberlist.live().length > 1) {
      this.#lastPeerLiveAt = now
      this.#graceEndsAt = now
    }
    if (now < this.#lastPeerLiveAt + isolationDelayMs) return

    for (const [id, recorded] of this.#recordedFailures) {
      if (!this.#isCurrent(recorded, now)) this.#recordedFailures.delete(id)
    }
  }

  /** Returns the members whose connections repeatedly open, and then time out without a sync. */
  stalledMembers(): Member[] {
    return this.options.memberlist
      .others()
      .filter((member) => member.contact.isStalled && this.failedConnectionCountOf(member) > 0)
  }

  /**
   * Returns how many connections to a member in a row have closed before a sync completed, or 0 if
   * the last of those failures has expired.
   */
  failedConnectionCountOf({ contact, isConnected }: Member): number {
    if (isConnected) return Math.max(0, contact.connectionsWithoutSync - 1)

    const isRecent = this.options.clock.now() < contact.disconnectedAt + failureExpiryMs
    return isRecent ? contact.connectionsWithoutSync : 0
  }

  /** Returns whether a node of another cluster was found on one of this member's hosts. */
  isInOtherCluster({ contact }: Member): boolean {
    return contact.addresses.some((address) =>
      this.#recordedFailures.has(`cluster-name ${hostOf(address)}`),
    )
  }

  /** Whether this node has no live peer, and it is too early to say whether it is isolated. */
  get isInconclusive(): boolean {
    const { memberlist, seeds, clock } = this.options
    if (memberlist.live().length > 1) return false
    return clock.now() < this.#graceEndsAt || seeds.progress() !== 'tried'
  }

  isolation(): Isolation {
    const { memberlist, seeds, network, clock, isMdnsEnabled } = this.options
    const now = clock.now()
    if (memberlist.live().length > 1 || now < this.#lastPeerLiveAt + isolationDelayMs) {
      return { kind: 'none' }
    }

    const ownAddresses = network.addresses()
    const isOffline = isMdnsEnabled && ownAddresses.every(isLoopback)
    const causes = this.#findCauses(ownAddresses, now)
    if (now < this.#graceEndsAt) {
      // A server that mDNS finds is on the LAN, even if load made it look far before the restart.
      // Other causes, such as a second cluster nearby, may be unrelated to the missing far server.
      const firewalls = causes.filter(({ kind }) => kind === 'firewall')
      return firewalls.length > 0 ? { kind: 'alone', causes: firewalls } : { kind: 'none' }
    }
    if (causes.length > 0) {
      return { kind: 'alone', causes: isOffline ? [{ kind: 'offline' }, ...causes] : causes }
    }

    // This node has no live peers, and no cause was found. That is not worth reporting if the node
    // knows other members, which may simply have stopped, or if it is still connecting to a
    // configured seed.
    const isAloneExpected = memberlist.others().length > 0 || seeds.progress() !== 'tried'
    return isMdnsEnabled && !isAloneExpected ? { kind: 'unheard', isOffline } : { kind: 'none' }
  }

  #findCauses(ownAddresses: readonly string[], now: number): IsolationCause[] {
    const { memberlist, seeds } = this.options
    const failures = this.#relevantFailures(now)
    const isExplained = (address: string): boolean =>
      failures.some(({ host }) => host === hostOf(address))

    const unreachable = this.#unreachableMembers(now).map(({ contact }) => contact.addresses)
    const firewalls = unreachable
      .filter((addresses) => !addresses.some(isExplained))
      .flatMap((addresses) => firewallCauseOf(addresses, ownAddresses))

    // Configured seeds that do not respond are normally reported. Report none of them if a member
    // has shut down cleanly, because that member's address is expected to be silent.
    const hasMemberLeft = memberlist.others().some(({ status }) => status === 'left')
    const unanswered = (hasMemberLeft ? [] : seeds.unanswered)
      .filter((address) => !isExplained(address) && !unreachable.flat().includes(address))
      .map((address): IsolationCause => ({ kind: 'unanswered', address }))

    return [...failures, ...firewalls, ...unanswered]
  }

  /**
   * Returns the members that keep announcing themselves by mDNS, but that this node cannot connect
   * to. That usually points to a firewall.
   */
  #unreachableMembers(now: number): Member[] {
    const { memberlist, seeds } = this.options
    return memberlist.others().filter((member) => {
      const { status, contact } = member
      const isAnnounced =
        (status === 'unheard' || status === 'dead') && now < contact.announcedUntil
      if (!isAnnounced || !seeds.hasFailed(member)) return false

      // After a failed handshake, give the network time to find a cause such as the cluster key.
      const unusableSince = seeds.of(member).map((seed) => seed.unusableSince)
      return now > Math.max(contact.wantedSince, ...unusableSince) + unreachableAfterMs
    })
  }

  /**
   * Returns the recent connect failures that could explain why this node is alone.
   *
   * If this node already knows some members, failures with unrelated hosts are left out, because
   * they do not explain why the members are gone. A failure with a member's host does: for example,
   * the server may have been reinstalled with a different key.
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
 * Returns the diagnosis that a firewall blocks a server, naming one of the server's addresses.
 * Discovery lists the addresses in varying order, so they are sorted first to keep the diagnosis
 * stable.
 */
function firewallCauseOf(
  addresses: readonly string[],
  ownAddresses: readonly string[],
): IsolationCause[] {
  const sorted = addresses.toSorted((a, b) => a.localeCompare(b, 'en', { numeric: true }))
  const [address] = sortRemoteFirst(sorted, ownAddresses)
  return address === undefined ? [] : [{ kind: 'firewall', address }]
}
