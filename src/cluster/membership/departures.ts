/**
 * Takes members off the list: when they are replaced, long gone, or forgotten by an administrator.
 */
import type { EntityId } from '../../model/entity-id.ts'
import { invalidArgument } from '../../model/error.ts'
import type { Clock } from '../environment.ts'
import type { FailureDetector } from './liveness/failure-detector.ts'
import { isDeadOrLeft, isLive } from './liveness/health.ts'
import { isDescribed, type DescribedMember, type Member } from './member.ts'
import type { Memberlist } from './memberlist.ts'

/**
 * A member that has ended stays listed for a day, so that an administrator sees what is missing.
 * One that cannot return, or was never heard, only takes memory.
 */
const retentionMs = { stopped: 86_400_000, transient: 60_000 }

/** The description of this node lists this many forgotten runs. */
const maxForgottenPeers = 100

/** A run of a server. */
interface IncarnationRef {
  readonly entity: EntityId
  readonly name: string
  readonly peer: string
}

export class Departures {
  /** The runs that an administrator has forgotten on this node, and that are not back. */
  readonly #locallyForgotten = new Set<string>()

  constructor(
    private readonly memberlist: Memberlist,
    private readonly detector: FailureDetector,
    private readonly clock: Clock,
  ) {}

  /** For the description of this node, where the other nodes read them. */
  get locallyForgottenPeers(): string[] {
    return [...this.#locallyForgotten].slice(-maxForgottenPeers)
  }

  /** The runs that an administrator has forgotten on any live node. */
  forgottenPeers(): Set<string> {
    return new Set(this.memberlist.live().flatMap(({ description }) => description?.forgets ?? []))
  }

  /**
   * Forgets the servers with this name or entity ID that do not run. Returns their entities, but
   * for those of which another node runs, or undefined if no such server is known.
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

  /** Removes the members that have been gone for long, or that were forgotten on any node. */
  sweep(): void {
    const now = this.clock.now()
    const forgottenPeers = this.forgottenPeers()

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

/** For a member that is not live. */
function retainedUntil({ status, description, health, contact }: Member): number {
  if (status === 'unheard') {
    return Math.max(contact.lastFoundAt, contact.disconnectedAt) + retentionMs.transient
  }
  return (
    health.statusChangedAt +
    (description?.isTemporary === true ? retentionMs.transient : retentionMs.stopped)
  )
}
