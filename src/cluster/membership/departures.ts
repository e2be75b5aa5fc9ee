/**
 * Takes members off the list: when they are replaced, long gone, or forgotten by an administrator.
 */
import type { EntityId } from '../../model/entity-id.ts'
import { invalid } from '../../model/error.ts'
import type { Clock } from '../environment.ts'
import type { FailureDetector } from './liveness/failure-detector.ts'
import { hasEnded, isLive } from './liveness/health.ts'
import { isDescribed, type DescribedMember, type Member } from './member.ts'
import type { Memberlist } from './memberlist.ts'

/**
 * A member that has ended stays listed for a day, so that an administrator sees what is missing.
 * One that cannot return, or was never heard, only takes memory.
 */
const listedMs = { ended: 86_400_000, brief: 60_000 }

/** The description of this node lists this many forgotten runs. */
const forgetsMax = 100

/** A run of a server. */
interface Run {
  readonly entity: EntityId
  readonly name: string
  readonly peer: string
}

export class Departures {
  /** The runs that an administrator has forgotten on this node, and that are not back. */
  readonly #forgottenHere = new Set<string>()

  constructor(
    private readonly memberlist: Memberlist,
    private readonly detector: FailureDetector,
    private readonly clock: Clock,
  ) {}

  /** For the description of this node, where the other nodes read them. */
  get forgets(): string[] {
    return [...this.#forgottenHere].slice(-forgetsMax)
  }

  /** The runs that an administrator has forgotten on any live node. */
  forgotten(): Set<string> {
    return new Set(this.memberlist.live().flatMap(({ description }) => description?.forgets ?? []))
  }

  /**
   * Forgets the servers with this name or entity ID that do not run. Returns their entities, but
   * for those of which another node runs, or undefined if no such server is known.
   */
  forget(server: string, remembered: readonly Run[]): EntityId[] | undefined {
    const described = this.memberlist.all().filter(isDescribed)
    const live = described.filter(isLive).map(({ description }) => description)
    const partners = live.flatMap(({ entity, partner }) => (partner ? { entity, ...partner } : []))

    const isMeant = (label: string): boolean =>
      label !== '' && label.toLowerCase() === server.toLowerCase()
    const known = [...described.map(runOf), ...partners, ...remembered]
    const meant = known.filter(({ entity, name }) => isMeant(entity) || isMeant(name))
    if (meant.length === 0) return undefined

    const isRunning = ({ entity, name }: Run): boolean =>
      live.some((each) => each.entity === entity && each.name === name)
    const gone = meant.filter((run) => !isRunning(run))
    if (gone.length === 0) throw invalid(`${server} is alive: stop its node first`)

    for (const { peer } of gone) this.#forgottenHere.add(peer)
    const entities = gone.map(({ entity }) => entity)
    return entities.filter((entity) => !live.some((each) => each.entity === entity))
  }

  removeReplacedBy(winners: readonly Member[]): void {
    for (const member of this.memberlist.replacedBy(winners)) this.#remove(member)
  }

  /** Removes the members that have been gone for long, or that were forgotten on any node. */
  sweep(): void {
    const now = this.clock.now()
    const forgotten = this.forgotten()

    for (const member of this.memberlist.others()) {
      if (isLive(member)) {
        this.#forgottenHere.delete(member.peer)
        continue
      }

      const isForgotten = forgotten.has(member.peer)
      const isDue = now >= listedUntil(member) || (isForgotten && hasEnded(member))
      if (isForgotten) this.detector.onLeft(member, 'forgotten')
      if (isDue && !member.isConnected) this.#remove(member)
    }
  }

  #remove(member: Member): void {
    this.memberlist.remove(member)
    this.detector.onRemoved(member)
  }
}

const runOf = ({ peer, description: { entity, name } }: DescribedMember): Run => ({
  entity,
  name,
  peer,
})

/** For a member that is not live. */
function listedUntil({ status, description, health, contact }: Member): number {
  if (status === 'unheard') {
    return Math.max(contact.foundAt, contact.disconnectedAt) + listedMs.brief
  }
  return health.statusAt + (description?.isTemporary === true ? listedMs.brief : listedMs.ended)
}
