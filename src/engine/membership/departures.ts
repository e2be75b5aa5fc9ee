/**
 * Removes stopped members from the memberlist. A member is removed when a new incarnation has
 * replaced it, when it has been gone for a long time, or when an administrator has _forgotten_ it
 * with the `forget` command.
 *
 * Every node that knew a forgotten server persists and publishes that it is forgotten, until the
 * server returns. A node that was down in the meantime can therefore learn it from any of them.
 *
 * A node that was down when the server returned goes on publishing the old `forget`. The nodes that
 * saw the return therefore remember that `forget` as _revoked_, so that it cannot hide a later crash.
 */
import type { EntityId } from '../model/entity-id.ts'
import { invalidArgument } from '../model/error.ts'
import type { Clock } from '../clock.ts'
import type { ForgottenServer, KnownServer, NodeStore } from '../storage/node-store.ts'
import type { FailureDetector } from './liveness/failure-detector.ts'
import { isDeadOrLeft, isLive } from './liveness/health.ts'
import { isDescribed, type DescribedMember, type Member } from './member.ts'
import type { Memberlist } from './memberlist.ts'

/**
 * How long a member stays in the memberlist after it has stopped. A normal server stays for a day,
 * so that an administrator can see what is missing. The shorter time applies to a temporary node,
 * which cannot return, and to an unheard member.
 */
const retentionMs = { stopped: 86_400_000, transient: 60_000 }

/**
 * Maximum number of members that stay in the memberlist after they have left. Each adds to the work
 * of every heartbeat, and short-lived containers can leave thousands a day.
 */
const maxLeftMembers = 200

/** Maximum number of forgotten servers that this node persists and publishes. */
const maxForgottenServers = 100

type PublishedServer = Omit<ForgottenServer, 'peer'>

/** One node's statement that a peer is forgotten. A node of release 1.7 publishes only the peer ID. */
interface Forget {
  readonly peer: string
  readonly server: PublishedServer | undefined
}

export class Departures {
  /** The servers that this node has forgotten and not seen alive since, oldest first. */
  #forgottenServers: readonly ForgottenServer[]
  /** The revoked records of forgotten servers, oldest first. */
  #returnedServers: readonly ForgottenServer[]

  constructor(
    private readonly memberlist: Memberlist,
    private readonly detector: FailureDetector,
    private readonly store: Pick<NodeStore, 'forgottenServers' | 'persistForgottenServers'>,
    private readonly clock: Clock,
  ) {
    this.#forgottenServers = store.forgottenServers.filter(({ hasReturned }) => !hasReturned)
    this.#returnedServers = store.forgottenServers.filter(({ hasReturned }) => hasReturned)
  }

  get forgottenServers(): readonly ForgottenServer[] {
    return this.#forgottenServers
  }

  /** Returns the peer IDs that were forgotten on any live node. */
  forgottenPeers(): Set<string> {
    return new Set(this.#listForgets().map(({ peer }) => peer))
  }

  /**
   * Forgets the known servers that another node has forgotten. An incarnation that is later than
   * the forgotten one is left alone, because it shows that the server has returned since.
   */
  adoptForgotten(knownServers: readonly KnownServer[]): void {
    const byPeer = new Map<string, Forget>()
    const latestById = new Map<string, Forget>()
    for (const forget of this.#listForgets()) {
      byPeer.set(forget.peer, forget)
      if (forget.server === undefined) continue

      const id = idOf(forget.server)
      const isLatest = incarnationOf(forget.server) >= incarnationOf(latestById.get(id)?.server)
      if (isLatest) latestById.set(id, forget)
    }
    const findForget = (server: KnownServer): Forget | undefined => {
      const latest = latestById.get(idOf(server))
      const hasReturned = incarnationOf(server) > incarnationOf(latest?.server)
      return byPeer.get(server.peer) ?? (hasReturned ? undefined : latest)
    }

    const adopted = knownServers.flatMap((server) => {
      const forget = findForget(server)
      if (forget === undefined || server.isTemporary === true || this.#isRunning(server)) return []
      return { ...server, forgottenAt: forget.server?.forgottenAt }
    })
    if (adopted.length > 0) this.#recordForgotten(adopted)
  }

  /**
   * Marks the stopped servers that have this name or entity ID for removal from the cluster.
   * Returns their entity IDs, except any ID that a live node still uses. Returns undefined if no
   * server matches, and throws if every matching server is still running.
   */
  forget(server: string, knownServers: readonly KnownServer[]): EntityId[] | undefined {
    const described = this.memberlist.all().filter(isDescribed)
    const live = described.filter(isLive).map(({ description }) => description)
    const partners = live.flatMap(({ entity, partner }) => (partner ? { entity, ...partner } : []))

    const matchesServer = (label: string): boolean =>
      label !== '' && label.toLowerCase() === server.toLowerCase()
    const known: ForgottenServer[] = [
      ...described.map(toForgottenServer),
      ...partners,
      ...knownServers,
    ]
    const matching = known.filter(
      ({ entity, name }) => matchesServer(entity) || matchesServer(name),
    )
    if (matching.length === 0) return undefined

    const stopped = matching.filter((incarnation) => !this.#isRunning(incarnation))
    if (stopped.length === 0) {
      throw invalidArgument(`${matching[0]!.name} is alive: stop its node first`)
    }

    const forgottenAt = this.clock.wallMs()
    this.#recordForgotten(stopped.map((record) => ({ ...record, forgottenAt })))
    const entities = stopped.map(({ entity }) => entity)
    return entities.filter((entity) => !live.some((description) => description.entity === entity))
  }

  removeReplacedBy(winners: readonly Member[]): void {
    for (const member of this.memberlist.findReplacedBy(winners)) {
      this.memberlist.recordReplaced(member, winners)
      this.#remove(member)
    }
    this.memberlist.recordSuccessions()
  }

  /**
   * Removes the members that have been replaced, forgotten on any node, or gone for long enough.
   */
  sweep(): void {
    const now = this.clock.now()
    this.#revokeForgetsOfRunningServers()

    const forgottenPeers = this.forgottenPeers()
    this.removeReplacedBy(this.memberlist.all().filter(({ feed }) => feed.isActive))

    for (const member of this.memberlist.others()) {
      if (isLive(member)) continue

      const isForgotten = forgottenPeers.has(member.peer)
      const isDue = now >= retainedUntil(member) || (isForgotten && isDeadOrLeft(member))
      if (isForgotten) this.detector.onLeft(member, 'forgotten')
      if (isDue && !member.isConnected) this.#remove(member)
    }
    this.#removeExcessLeftMembers()
  }

  /** Lists what this node and the other live nodes have forgotten, unless it has been revoked. */
  #listForgets(): Forget[] {
    const revokedIds = new Set(this.#returnedServers.map(forgetIdOf))
    const published = this.memberlist
      .others()
      .filter(isLive)
      .flatMap(({ description }) => {
        const { forgets = [], forgottenServers = [] } = description ?? {}
        return forgets.map((peer, index): Forget => ({ peer, server: forgottenServers[index] }))
      })
      .filter(({ server }) => server === undefined || !revokedIds.has(forgetIdOf(server)))
    return [
      ...published,
      ...this.#forgottenServers.map((server) => ({ peer: server.peer, server })),
    ]
  }

  #revokeForgetsOfRunningServers(): void {
    const running = this.#forgottenServers.filter((server) => this.#isRunning(server))
    if (running.length === 0) return

    const revoked = running
      .filter(({ forgottenAt }) => forgottenAt !== undefined)
      .map((server) => ({ ...server, hasReturned: true }))
    this.#returnedServers = [...this.#returnedServers, ...revoked].slice(-maxForgottenServers)
    this.#setForgotten(this.#forgottenServers.filter((server) => !running.includes(server)))
  }

  #isRunning({ entity, name, peer }: ForgottenServer): boolean {
    const isSameServer = (member: Member): boolean =>
      member.peer === peer ||
      (member.description?.entity === entity && member.description.name === name)
    return this.memberlist.all().some((member) => isSameServer(member) && isLive(member))
  }

  #recordForgotten(servers: readonly ForgottenServer[]): void {
    const byPeer = new Map(this.#forgottenServers.map((server) => [server.peer, server]))
    for (const {
      entity,
      name,
      peer,
      incarnation = byPeer.get(peer)?.incarnation ?? 0,
      forgottenAt,
    } of servers) {
      byPeer.set(peer, {
        entity,
        name,
        peer,
        incarnation,
        ...(forgottenAt !== undefined && { forgottenAt }),
      })
    }
    this.#setForgotten([...byPeer.values()].slice(-maxForgottenServers))
  }

  #setForgotten(servers: readonly ForgottenServer[]): void {
    this.#forgottenServers = servers
    this.store.persistForgottenServers([...this.#returnedServers, ...servers])
  }

  #removeExcessLeftMembers(): void {
    const newestFirst = this.memberlist
      .others()
      .filter(({ status }) => status === 'left')
      .sort((a, b) => b.health.statusChangedAt - a.health.statusChangedAt)
    for (const member of newestFirst.slice(maxLeftMembers)) {
      if (!member.isConnected) this.#remove(member)
    }
  }

  #remove(member: Member): void {
    this.memberlist.remove(member)
    this.detector.onRemoved(member)
  }
}

const toForgottenServer = ({ peer, description }: DescribedMember): ForgottenServer => ({
  ...description,
  peer,
})

const idOf = ({ entity, name }: Pick<ForgottenServer, 'entity' | 'name'>): string =>
  `${entity} ${name}`

const forgetIdOf = (server: PublishedServer): string => `${idOf(server)} ${server.forgottenAt}`

const incarnationOf = (server: Pick<KnownServer, 'incarnation'> | undefined): number =>
  server?.incarnation ?? 0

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
