/**
 * Removes stopped nodes from the memberlist, which is this node's list of cluster members. A member
 * is removed when its server has restarted as a new member, when it has been gone for a long time,
 * or when an administrator removes it with the `forget` command.
 */
import type { EntityId } from '../../model/entity-id.ts'
import { invalidArgument } from '../../model/error.ts'
import type { Clock } from '../environment.ts'
import type { FailureDetector } from './liveness/failure-detector.ts'
import { isDeadOrLeft, isLive } from './liveness/health.ts'
import { isDescribed, type DescribedMember, type Member } from './member.ts'
import type { Memberlist } from './memberlist.ts'

/**
 * How long a member stays in the memberlist after it has stopped. A normal server stays for a day,
 * so that an administrator can see what is missing. The shorter time applies to a temporary node,
 * which has no saved identity and cannot return, and to a peer that never sent a heartbeat.
 */
const retentionMs = { stopped: 86_400_000, transient: 60_000 }

/**
 * When an administrator removes servers with `forget`, this node publishes their peer IDs so that
 * the other nodes remove them too. This is the maximum number of IDs that it publishes.
 */
const maxForgottenPeers = 100

/** Identifies one incarnation (process lifetime) of a server. */
interface IncarnationRef {
  readonly entity: EntityId
  readonly name: string
  readonly peer: string
}

export class Departures {
  /**
   * Peer IDs of the servers that an administrator has removed by calling `forget` on this node. An
   * ID is deleted from the set if its member comes back.
   */
  readonly #locallyForgotten = new Set<string>()

  constructor(
    private readonly memberlist: Memberlist,
    private readonly detector: FailureDetector,
    private readonly clock: Clock,
  ) {}

  /**
   * Peer IDs of the servers most recently removed by calling `forget` on this node. This node
   * publishes them, so that the other nodes remove those servers too.
   */
  get locallyForgottenPeers(): string[] {
    return [...this.#locallyForgotten].slice(-maxForgottenPeers)
  }

  /**
   * Returns the peer IDs of the servers that an administrator has removed by calling `forget` on
   * any live node.
   */
  forgottenPeers(): Set<string> {
    return new Set(this.memberlist.live().flatMap(({ description }) => description?.forgets ?? []))
  }

  /**
   * Marks the stopped servers that have this name or entity ID for removal from the cluster.
   * Returns their entity IDs, except any ID that a live node still uses. Returns undefined if no
   * server matches, and throws if every matching server is still running.
   */
  forget(server: string, knownServers: readonly IncarnationRef[]): EntityId[] | undefined {
    const described = this.memberlist.all().filter(isDescribed)
    const live = described.filter(isLive).map(({ description }) => description)
    const partners = live.flatMap(({ entity, partner }) => (partner ? { entity, ...partner } : []))

    const matchesServer = (label: string): boolean =>
      label !== '' && label.toLowerCase() === server.toLowerCase()
    const known = [...described.map(toIncarnationRef), ...partners, ...knownServers]
    const matching = known.filter(
      ({ entity, name }) => matchesServer(entity) || matchesServer(name),
    )
    if (matching.length === 0) return undefined

    const isRunning = ({ entity, name }: IncarnationRef): boolean =>
      live.some((description) => description.entity === entity && description.name === name)
    const stopped = matching.filter((incarnation) => !isRunning(incarnation))
    if (stopped.length === 0) throw invalidArgument(`${server} is alive: stop its node first`)

    for (const { peer } of stopped) this.#locallyForgotten.add(peer)
    const entities = stopped.map(({ entity }) => entity)
    return entities.filter((entity) => !live.some((description) => description.entity === entity))
  }

  removeReplacedBy(winners: readonly Member[]): void {
    for (const member of this.memberlist.findReplacedBy(winners)) this.#remove(member)
  }

  /**
   * Removes the members that have been replaced or gone for long enough, and those that an
   * administrator has removed with `forget` on any node.
   */
  sweep(): void {
    const now = this.clock.now()
    const forgottenPeers = this.forgottenPeers()
    this.removeReplacedBy(this.memberlist.all().filter(({ feed }) => feed.isActive))

    for (const member of this.memberlist.others()) {
      if (isLive(member)) {
        this.#locallyForgotten.delete(member.peer)
        continue
      }

      const isForgotten = forgottenPeers.has(member.peer)
      const isDue = now >= retainedUntil(member) || (isForgotten && isDeadOrLeft(member))
      if (isForgotten) this.detector.onLeft(member, 'forgotten')
      if (isDue && !member.isConnected) this.#remove(member)
    }
  }

  #remove(member: Member): void {
    this.memberlist.remove(member)
    this.detector.onRemoved(member)
  }
}

const toIncarnationRef = ({
  peer,
  description: { entity, name },
}: DescribedMember): IncarnationRef => ({
  entity,
  name,
  peer,
})

/** Returns the time at which a member that is not live can be removed from the memberlist. */
function retainedUntil({ status, description, health, contact }: Member): number {
  if (status === 'unheard') {
    return Math.max(contact.lastFoundAt, contact.disconnectedAt) + retentionMs.transient
  }
  return (
    health.statusChangedAt +
    (description?.isTemporary === true ? retentionMs.transient : retentionMs.stopped)
  )
}
