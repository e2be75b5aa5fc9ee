/** Asks the other servers how much of this node's feed they have, for `Node.settled` with `servers`. */
import { LampfieldError } from '../../model/error.ts'
import { sleep } from '../../basics/clock.ts'
import { SharedTask, throwIfAborted, withCombinedSignal } from '../../basics/waiting.ts'
import { isMajority, publishes } from '../../membership/election/leader.ts'
import type { DescribedMember, Member } from '../../membership/member.ts'
import { feedLengthIn } from '../../replication/sync/client.ts'
import type { InspectedNode } from '../inspected.ts'
import { canBeAsked } from '../members.ts'
import { waitForJoin } from './check.ts'

/** How soon a server that lacked the writes is asked again. */
const retryDelayMs = 20

/**
 * How long a member must refuse this node's feed before it counts as lost. A member that has just
 * dropped the feed in a partition looks the same until it has sent its next request.
 */
const minRefusalMs = 1000

/** How many updates of this node's feed a member has, unless it refuses them for its entry limit. */
type ReceivedLength = number | 'refused'

export class MajorityConfirmation {
  /** Concurrent calls share their requests, because an application may wait in every request. */
  readonly #requests = new WeakMap<Member, SharedTask<ReceivedLength>>()

  constructor(private readonly node: InspectedNode) {}

  /**
   * Resolves once a majority of `serverCount` servers have this node's committed writes. Rejects with
   * `no-majority` once they cannot get them. For a task of `lead`, only the publishers of
   * `ledChannel` count, because one of them runs the task next.
   */
  async wait(
    serverCount: number,
    ledChannel: string | undefined,
    signal: AbortSignal,
  ): Promise<void> {
    const { memberlist, settings, telemetry } = this.node
    const { clock } = settings
    const { length } = memberlist.self.feed
    const confirmed = new Set<Member>([memberlist.self])
    const pending = new Set<Member>()
    const refusedSince = new Map<Member, number>()
    let progress = new AbortController()

    const ask = async (member: Member): Promise<void> => {
      pending.add(member)
      const response = await this.#requestLength(member)
      pending.delete(member)

      if (response === 'refused') {
        refusedSince.getOrInsert(member, clock.now())
        return
      }
      refusedSince.delete(member)
      if (response < length) return

      confirmed.add(member)
      progress.abort()
    }
    const mayConfirm = (member: Member): boolean => {
      const isRefusing = clock.now() >= (refusedSince.get(member) ?? Infinity) + minRefusalMs
      return confirmed.has(member) || (canBeAsked(this.node, member) && !isRefusing)
    }
    const isMajorityOf = (matches: (member: Member) => boolean): boolean =>
      isMajority(this.#voters(ledChannel).filter(matches), serverCount)

    if (!isMajorityOf(mayConfirm)) await waitForJoin(this.node, signal)
    while (!isMajorityOf((member) => confirmed.has(member))) {
      throwIfAborted(signal)
      if (!isMajorityOf(mayConfirm)) {
        throw new LampfieldError(
          'no-majority',
          `this node does not reach a majority of ${serverCount} servers, so its writes are not confirmed`,
        )
      }

      progress = new AbortController()
      for (const member of this.#voters(ledChannel)) {
        if (!member.isConnected || confirmed.has(member) || pending.has(member)) continue
        telemetry.runInBackground('the confirmation of a write', ask(member))
      }
      await withCombinedSignal([signal, progress.signal], (woken) =>
        sleep(clock, retryDelayMs, woken),
      )
    }
  }

  /** A server counts only if it publishes one of this node's channels, so a reader has no vote. */
  #voters(ledChannel: string | undefined): DescribedMember[] {
    const { memberlist, settings } = this.node
    const published = [...settings.channels].flatMap(([name, { publish }]) => (publish ? name : []))
    const channels = ledChannel === undefined ? published : [ledChannel]
    return memberlist
      .servers()
      .filter((member) => channels.some((channel) => publishes(member, channel)))
  }

  #requestLength(member: Member): Promise<ReceivedLength> {
    const createRequest = (): SharedTask<ReceivedLength> =>
      new SharedTask(1, () => this.#fetchLength(member))
    return this.#requests.getOrInsertComputed(member, createRequest).run()
  }

  /** A member that ignores this node for its entry limit claims to have the feed, but has none. */
  async #fetchLength(member: Member): Promise<ReceivedLength> {
    const { memberlist, syncClient, syncServer, acks } = this.node
    const claimedLength = syncServer.claimedLengthOf(member)
    const result = await syncClient.syncFeeds(member.peer, 'check')
    if (result.kind === 'failed') return 0

    const length = feedLengthIn(result.header, memberlist.self.peer)
    if (length === 0 && claimedLength > 0) return 'refused'
    return acks.mayLackRestoredWrites(member) ? 0 : length
  }
}
