/** Finds out why this node has no connection with others, or one that carries no states. */
import type { Clock } from '../../environment.ts'
import { elsewhereFirst, hostOf, isLoopback } from '../../network/address.ts'
import type { Network, ConnectFailure } from '../../network/network.ts'
import type { Member } from '../member.ts'
import type { Memberlist } from '../memberlist.ts'
import type { Dialler } from './dialler.ts'

/** A node is alone for this long before it gives causes. Two servers need a second to meet. */
const aloneMs = 6000

/** A cause is over if it has not recurred for this time. No pause between dials is longer. */
const forgetMs = 60_000

const failuresMax = 20

/** A member is stalled after this many connections in a row close before their first sync. */
const failedSyncsMax = 2

/** Why this node is alone. */
export type Cause =
  | ConnectFailure
  /** Discovery finds a server at this address, and no dial reaches it. */
  | { readonly kind: 'firewall'; readonly address: string }
  /** No server answers at this address or name of the option `peers`. */
  | { readonly kind: 'unanswered'; readonly address: string }
  /** This node has only a loopback address. */
  | { readonly kind: 'offline' }

export type Isolation =
  | { readonly kind: 'none' }
  | { readonly kind: 'alone'; readonly causes: readonly Cause[] }
  /** There is no sign of any other server, so this one may be the only one. */
  | { readonly kind: 'unheard'; readonly isOffline: boolean }

export interface DiagnosisOptions {
  readonly memberlist: Memberlist
  readonly dialler: Pick<Dialler, 'seeds' | 'unreachable'>
  readonly network: Pick<Network, 'addresses'>
  readonly clock: Clock
  /** Whether this node looks for others on the local network. */
  readonly isSearching: boolean
  /**
   * The far servers of the last run get this time more, since a full link loses the first dials.
   */
  readonly farTimeoutMs: number
}

interface Noted {
  readonly failure: ConnectFailure
  readonly at: number
}

export class Diagnosis {
  /** By kind and host. */
  readonly #noted = new Map<string, Noted>()
  /** When another member was live last. */
  #metAt: number

  constructor(private readonly options: DiagnosisOptions) {
    this.#metAt = options.clock.now() + options.farTimeoutMs
  }

  onObstacle(failure: ConnectFailure): void {
    const id = `${failure.kind} ${failure.host}`
    const known = this.#noted.get(id)?.failure
    if (known === undefined && this.#noted.size >= failuresMax) return

    // Only some packets of a server tell the name of its cluster.
    const isLessExact = failure.kind === 'cluster-name' && failure.cluster === undefined
    const kept = isLessExact ? (known ?? failure) : failure
    this.#noted.set(id, { failure: kept, at: this.options.clock.now() })
  }

  /** Call it once for each heartbeat. */
  tick(): void {
    const { memberlist, clock } = this.options
    const now = clock.now()
    if (memberlist.live().length > 1) this.#metAt = now
    if (now < this.#metAt + aloneMs) return

    for (const [id, noted] of this.#noted) if (!this.#isCurrent(noted, now)) this.#noted.delete(id)
  }

  /** The members whose connections open, and close again before a sync is complete. */
  stalled(): Member[] {
    const now = this.options.clock.now()
    return this.options.memberlist.others().filter(({ contact, isConnected }) => {
      const failedCount = contact.connectionsWithoutSync - (isConnected ? 1 : 0)
      const isRecent = isConnected || now < contact.disconnectedAt + forgetMs
      return failedCount >= failedSyncsMax && isRecent
    })
  }

  isolation(): Isolation {
    const { memberlist, dialler, network, clock, isSearching } = this.options
    const now = clock.now()
    if (memberlist.live().length > 1 || now < this.#metAt + aloneMs) return { kind: 'none' }

    const own = network.addresses()
    const isOffline = isSearching && own.every(isLoopback)
    const causes = this.#causes(own, now)
    if (causes.length > 0) {
      return { kind: 'alone', causes: isOffline ? [{ kind: 'offline' }, ...causes] : causes }
    }

    // Other servers have stopped, or this node is still trying to connect with them.
    const isExplained = memberlist.others().length > 0 || dialler.seeds.isConnecting
    return isSearching && !isExplained ? { kind: 'unheard', isOffline } : { kind: 'none' }
  }

  #causes(own: readonly string[], now: number): Cause[] {
    const { memberlist, dialler } = this.options
    const failures = this.#failures(now)
    const isExplained = (address: string): boolean =>
      failures.some(({ host }) => host === hostOf(address))

    const unreachable = dialler.unreachable().map(({ contact }) => contact.addresses)
    const firewalls = unreachable
      .filter((addresses) => !addresses.some(isExplained))
      .flatMap((addresses) => firewallAt(addresses, own))

    // A server that said goodbye needs no explanation.
    const hasGoodbye = memberlist.others().some(({ status }) => status === 'left')
    const unanswered = (hasGoodbye ? [] : dialler.seeds.unanswered)
      .filter((address) => !isExplained(address) && !unreachable.flat().includes(address))
      .map((address): Cause => ({ kind: 'unanswered', address }))

    return [...failures, ...firewalls, ...unanswered]
  }

  /**
   * Servers of other clusters explain nothing when those of this one have stopped. But one of these
   * can have been set up again, with another key.
   */
  #failures(now: number): ConnectFailure[] {
    const others = this.options.memberlist.others()
    const hosts = others.flatMap(({ description }) => description?.addresses ?? []).map(hostOf)

    return [...this.#noted.values()]
      .filter((noted) => this.#isCurrent(noted, now))
      .map(({ failure }) => failure)
      .filter(
        ({ kind, host }) => kind === 'port-taken' || hosts.length === 0 || hosts.includes(host),
      )
  }

  #isCurrent({ failure, at }: Noted, now: number): boolean {
    return failure.kind === 'port-taken' || at >= Math.max(this.#metAt, now - forgetMs)
  }
}

/**
 * Discovery reports the addresses of a server in changing order, and the cause must stay the same.
 */
function firewallAt(addresses: readonly string[], own: readonly string[]): Cause[] {
  const sorted = addresses.toSorted((a, b) => a.localeCompare(b, 'en', { numeric: true }))
  const [address] = elsewhereFirst(sorted, own)
  return address === undefined ? [] : [{ kind: 'firewall', address }]
}
