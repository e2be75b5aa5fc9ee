/**
 * Implements the option `forgetAfterMs`: a server that has been absent for that long is _hidden_,
 * which removes it from the list that users see, and ends its alarm.
 *
 * A timeout cannot tell a dead server from a long partition, so hiding affects only what this node
 * reports. Unlike `forget`, it keeps the server's addresses, values and vote in a pair.
 */
import type { Clock } from '../basics/clock.ts'
import type { NodeStore } from '../storage/node-store.ts'
import type { Description } from './description.ts'
import { missingPartnerOf } from './election/pair.ts'
import { hasLeft, type KnownServers } from './known-servers.ts'
import type { Memberlist } from './memberlist.ts'

/** Maximum number of hidden peer IDs. It exceeds the number of known servers. */
const maxHiddenPeers = 512

export interface AutoForgetDependencies {
  readonly memberlist: Memberlist
  readonly knownServers: Pick<KnownServers, 'servers' | 'missingServers'>
  readonly store: Pick<NodeStore, 'hiddenPeers'>
  readonly clock: Clock
}

export class AutoForget {
  /**
   * Since when each peer that is not hidden yet has been absent, on the monotonic clock. The times
   * are not persisted, because this node cannot know who was running while it was down.
   */
  #absentSince = new Map<string, number>()

  constructor(
    private readonly deps: AutoForgetDependencies,
    private readonly forgetAfterMs: number | undefined,
  ) {
    if (forgetAfterMs === undefined) deps.store.hiddenPeers.save([])
    deps.memberlist.hiddenPeers = new Set(deps.store.hiddenPeers.value)
  }

  /**
   * Hides the servers that are overdue, and reveals those that have returned. Returns the servers
   * that were reported as dead or missing until now. Call it once per heartbeat interval.
   */
  update(): Pick<Description, 'entity' | 'name'>[] {
    const { memberlist, knownServers, store } = this.deps
    const { hiddenPeers } = memberlist
    if (this.forgetAfterMs === undefined) return []

    const livePeers = new Set(memberlist.live().map(({ peer }) => peer))
    const stillHidden = [...hiddenPeers].filter((peer) => !livePeers.has(peer))
    const overdue = this.#trackAbsences(livePeers, this.forgetAfterMs)
    if (overdue.length === 0 && stillHidden.length === hiddenPeers.size) return []

    const listed = memberlist.servers().map(({ peer, description }) => ({ ...description, peer }))
    const reported = [...listed, ...knownServers.missingServers()]

    memberlist.hiddenPeers = new Set([...stillHidden, ...overdue].slice(-maxHiddenPeers))
    store.hiddenPeers.save([...memberlist.hiddenPeers])
    return reported.filter(({ peer }) => overdue.includes(peer))
  }

  /** Updates `#absentSince`, and returns the peers that have been absent for `forgetAfterMs`. */
  #trackAbsences(livePeers: ReadonlySet<string>, forgetAfterMs: number): string[] {
    const { memberlist, clock } = this.deps
    const now = clock.now()

    const absentPeers = this.#expectedPeers().filter(
      (peer) => !livePeers.has(peer) && !memberlist.hiddenPeers.has(peer),
    )
    const absentSinceOf = (peer: string): number => {
      const member = memberlist.find(peer)
      if (member?.status === 'dead') return member.health.statusChangedAt
      return this.#absentSince.get(peer) ?? now
    }
    this.#absentSince = new Map(absentPeers.map((peer) => [peer, absentSinceOf(peer)]))

    return [...this.#absentSince]
      .filter(([, since]) => now >= since + forgetAfterMs)
      .map(([peer]) => peer)
  }

  /** Returns the peer IDs of the servers that have not said goodbye. */
  #expectedPeers(): string[] {
    const { memberlist, knownServers } = this.deps
    const servers = [
      ...memberlist.servers().filter(({ status }) => status !== 'left'),
      ...knownServers.servers.filter((server) => !hasLeft(server)),
      ...memberlist.live().flatMap((member) => missingPartnerOf(member, memberlist.all()) ?? []),
    ]
    return servers.map(({ peer }) => peer)
  }
}
