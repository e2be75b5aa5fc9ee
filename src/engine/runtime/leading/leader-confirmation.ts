/**
 * Makes sure that no other server runs the task, before a new leader starts it. The leader syncs
 * with each live publisher, until that member _confirms_ it: the member uses the leader's feed, and
 * has the candidacy in it. Without this step, two nodes could each take themselves for the leader:
 *
 * 1. A and B call `lead` at the same time, or A returns from a partition just as B takes over.
 * 2. Each is the earliest candidate that it knows of, because the other's messages are in flight.
 *
 * A member that has confirmed A dates a new candidacy later than A's. If it already has an earlier
 * one, or has started the task, then A learns that from the same sync.
 */
import { sleep } from '../../basics/clock.ts'
import type { InspectedNode } from '../../inspection/inspected.ts'
import { canBeAsked } from '../../inspection/members.ts'
import { candidacyOf, publishes } from '../../membership/election/leader.ts'
import { isDescribed, type Member } from '../../membership/member.ts'
import { feedLengthIn } from '../../replication/sync/client.ts'

/** How often a new leader looks whether the other servers have confirmed it. */
const pollIntervalMs = 20

/** How long a new candidate waits for the candidacy of a server that it cannot ask directly. */
const relayDelayMs = 500

export class LeaderConfirmation {
  readonly #startedAt: number
  /** How many updates of this node's feed a member needs to have the candidacy. */
  readonly #requiredLength: number
  /** For each member that has confirmed this node, the length of its own feed at that time. */
  readonly #confirmedLengths = new Map<Member, number>()
  readonly #pendingRequests = new Set<Member>()

  constructor(
    private readonly node: InspectedNode,
    private readonly channel: string,
    /** When this node last became a candidate, on the monotonic clock. */
    private readonly stoodAt: number,
  ) {
    this.#startedAt = node.settings.clock.now()
    this.#requiredLength = node.memberlist.self.feed.length
  }

  /** Resolves once the task may start, `isLeader` returns false, or the signal is aborted. */
  async wait(isLeader: () => boolean, signal: AbortSignal): Promise<void> {
    const { memberlist, settings, telemetry } = this.node
    while (!signal.aborted && isLeader()) {
      const others = memberlist.live().filter((member) => member !== memberlist.self)
      const awaited = others.filter((member) => this.#isAwaited(member))
      // A former leader, such as one that has become a standby, may still be ending its task.
      const isRunningElsewhere = others.some((each) => candidacyOf(each, this.channel)?.isRunning)
      if (awaited.length === 0 && !isRunningElsewhere) return

      for (const member of awaited) {
        if (!member.isConnected || this.#pendingRequests.has(member)) continue
        telemetry.runInBackground('the confirmation of a leader', this.#requestConfirmation(member))
      }
      await sleep(settings.clock, pollIntervalMs, signal)
    }
  }

  /** A member that does not respond is awaited only as long as the failure detector would wait. */
  #isAwaited(member: Member): boolean {
    const { detector, settings } = this.node
    const mayLead = !isDescribed(member) || publishes(member, this.channel)
    const hasConfirmed = member.feed.length >= (this.#confirmedLengths.get(member) ?? Infinity)
    if (hasConfirmed || !mayLead) return false

    const deadline = canBeAsked(this.node, member)
      ? this.#startedAt + detector.timeoutsOf(member.health).deadAfterMs
      : this.stoodAt + relayDelayMs
    return settings.clock.now() < deadline
  }

  async #requestConfirmation(member: Member): Promise<void> {
    const { memberlist, syncClient } = this.node
    this.#pendingRequests.add(member)
    const result = await syncClient.sync(member.peer, 'lead')
    this.#pendingRequests.delete(member)
    if (result.kind === 'failed') return

    const copy = result.header.feeds.find(({ peer }) => peer === memberlist.self.peer)
    if (copy?.isActive === true && copy.length >= this.#requiredLength) {
      this.#confirmedLengths.getOrInsert(member, feedLengthIn(result.header, member.peer))
    }
  }
}
