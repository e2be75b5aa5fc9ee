/**
 * Classifies the members for a starting node: which of them it waits for, and whose values it may
 * still lack. `readiness.ts` passes the results to the two decision tables.
 */
import type { Clock } from '../../basics/clock.ts'
import type { ConnectivityDiagnosis } from '../../membership/connectivity/diagnosis.ts'
import { handshakeTimeoutMs, type Seed } from '../../membership/connectivity/seed.ts'
import { ownAddressesOf, type Seeds } from '../../membership/connectivity/seeds.ts'
import { isDeadOrLeft } from '../../membership/liveness/health.ts'
import { isDescribed, type Member } from '../../membership/member.ts'
import type { Memberlist } from '../../membership/memberlist.ts'
import { limits } from '../../network/limits.ts'
import type { SyncClient } from '../../replication/sync/client.ts'
import type { JoinSource } from './join-verdict.ts'

export interface MemberSource extends JoinSource {
  readonly member: Member
}

export interface JoinSourcesDependencies {
  readonly memberlist: Memberlist
  readonly seeds: Pick<Seeds, 'of' | 'membersAt'>
  readonly diagnosis: Pick<ConnectivityDiagnosis, 'failedConnectionCountOf' | 'isInOtherCluster'>
  readonly syncClient: Pick<SyncClient, 'syncedWith'>
  readonly clock: Clock
}

export class JoinSources {
  constructor(private readonly deps: JoinSourcesDependencies) {}

  /**
   * Returns the members that a joining node should wait for. Members whose states will not arrive
   * are left out, for example if they are dead, have left or restarted, or have failed to sync on
   * two connections in a row.
   */
  membersToAwait(): Member[] {
    const { memberlist, diagnosis, syncClient } = this.deps
    // Do not wait for a member that is down for a planned restart, if a sync has completed and this
    // node still lacks the member's description. The member cannot send its own data, so if that
    // sync did not deliver the data, nothing will.
    const isRestartingWithoutFeed = (member: Member): boolean =>
      member.health.restartDeadline !== undefined &&
      !isDescribed(member) &&
      syncClient.syncedWith !== 'none'

    return memberlist
      .others()
      .filter((member) => !isDeadOrLeft(member) && !isRestartingWithoutFeed(member))
      .filter((member) => isDescribed(member) || !this.#hasSuccessor(member))
      .filter((member) => diagnosis.failedConnectionCountOf(member) < 2)
  }

  /**
   * Returns the servers that this node has found and completed a handshake with, but whose values it
   * may still lack. A member that only dialled in is left out, because it may be a script.
   */
  unsyncedServers(): Member[] {
    const { memberlist, seeds, diagnosis, syncClient } = this.deps
    if (syncClient.syncedWith === 'joined') return []

    const areValuesDue = memberlist.others().some(({ sync }) => sync.mayHaveNewLastingValues)
    const hasExited = (member: Member): boolean =>
      seeds.of(member).some(({ phase }) => phase === 'refused')
    // A node that has never carried a message may belong to another cluster, or be a script too.
    const isServer = (member: Member): boolean =>
      member.health.timing !== undefined ||
      !(hasExited(member) || diagnosis.isInOtherCluster(member))

    return memberlist
      .others()
      .filter(
        ({ contact }) => contact.firstHandshakeAt !== undefined && contact.addresses.length > 0,
      )
      .filter((member) => this.#mayLackValuesOf(member, { areValuesDue }) && isServer(member))
      .filter((member) => !this.#hasSuccessor(member))
  }

  /**
   * Whether this server has sent all that it has, and expects no more. The server is identified by
   * its addresses, because a restart changes its peer ID.
   */
  hasAnswerFrom({ contact }: Member): boolean {
    const { memberlist } = this.deps
    // An address that this node has too, such as that of Docker's bridge, identifies no server.
    const sharedAddresses = ownAddressesOf(memberlist.self)
    return memberlist
      .others()
      .filter(({ sync }) => sync.stage === 'searching')
      .flatMap(ownAddressesOf)
      .some((address) => contact.addresses.includes(address) && !sharedAddresses.includes(address))
  }

  mayReconnect({ isConnected, contact }: Member): boolean {
    return !isConnected && this.deps.clock.now() < contact.firstHandshakeAt! + limits.stepTimeoutMs
  }

  /**
   * Whether another node is connected at all addresses of this member, which has therefore
   * restarted. Before the member's description has arrived, nothing else shows that.
   */
  #hasSuccessor(member: Member): boolean {
    const { memberlist, seeds } = this.deps
    const leadsToNeighbour = (seed: Seed): boolean => {
      const candidates = [memberlist.find(seed.peer ?? ''), ...seeds.membersAt(seed)]
      return seed.phase === 'reached' && candidates.some((other) => other?.isConnected === true)
    }
    const ownSeeds = seeds.of(member)
    return !member.isConnected && ownSeeds.length > 0 && ownSeeds.every(leadsToNeighbour)
  }

  #mayLackValuesOf(member: Member, { areValuesDue }: { readonly areValuesDue: boolean }): boolean {
    const { status, sync, feed, contact } = member
    const { clock } = this.deps
    if (status === 'left' || sync.stage !== undefined) return false

    // No sync with this member has completed, but a neighbour may have relayed its data. The member's
    // feed arrives before the Merkle diff that transfers the lasting values, so a complete feed is
    // not enough: the diffs with all neighbours must have finished too.
    const hasFeed = isDescribed(member) && feed.isComplete
    if (!hasFeed || areValuesDue) return true

    // The neighbour may lack the values too:
    // 1. The neighbour receives the member's feed, and loses the member before the Merkle diff.
    // 2. The neighbour keeps waiting for the member, and this node waits for the neighbour.
    // Assume this only if the member is not alive, and this node has been kept waiting.
    return status !== 'alive' && clock.now() >= contact.firstHandshakeAt! + handshakeTimeoutMs
  }
}

/** `completeEntities` are the entity IDs whose active feed is complete on this node. */
export function toJoinSource(member: Member, completeEntities: ReadonlySet<string>): MemberSource {
  const { feed, sync, health, status, isConnected, wasElected } = member
  // An ignored feed never counts as missing, so nothing else would make this node wait for the
  // lasting values of its author. Assume that there are some until a sync has completed.
  const mayBeAhead = sync.mayHaveNewLastingValues || (feed.isIgnored && sync.stage === undefined)
  const hasFeedArrived = completeEntities.has(feed.entity) || (wasElected && feed.isComplete)
  // The bytes of a new handshake make a member alive again before it is connected.
  const mayReconnect = status === 'suspect' || health.path.kind === 'disconnected'
  return {
    member,
    reach: reachOf(member),
    stage: sync.stage,
    // An interrupted sync may have fetched only some of the member's values. Keep waiting for the
    // rest while the member is connected or may reconnect. Give up once the member is dead, or
    // reachable only through a relay.
    isAhead: mayBeAhead && (isConnected || mayReconnect),
    isFeedMissing: !feed.isIgnored && !hasFeedArrived,
  }
}

function reachOf({ isConnected, status }: Member): JoinSource['reach'] {
  if (isConnected) return 'connected'
  return status === 'unheard' ? 'found' : 'relayed'
}
