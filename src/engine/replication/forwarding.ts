/**
 * Decides which gossip messages this node forwards. An author sends each message to all of its
 * neighbours itself, so forwarding is needed only for a member that it does not reach, and costs
 * every other node several copies.
 *
 * An _urgent_ message accuses a member or refutes an accusation. It reports 0 connections, because
 * one of them may have failed unnoticed.
 */
import type { Clock } from '../basics/clock.ts'
import type { Message } from '../feed/messages.ts'
import type { Member } from '../membership/member.ts'
import type { Memberlist } from '../membership/memberlist.ts'

/** Up to this many neighbours, an extra message for each of them costs little. */
export const maxFewNeighbours = 10

/** Two accusers confirm a crash. The third allows for one accusation that is lost or ignored. */
const sufficientAccusers = 3

export class ForwardingPolicy {
  /** The authors whose last message, unless it was urgent, showed a missing connection. */
  readonly #partlyConnected = new WeakSet<Member>()
  /** When another node last accused each member, even if the failure detector ignored that. */
  readonly #lastAccusedAt = new WeakMap<Member, number>()

  constructor(
    private readonly memberlist: Memberlist,
    private readonly clock: Clock,
  ) {}

  /**
   * Returns whether to forward a verified message. Call it before the failure detector has counted
   * the message's accusations.
   */
  onMessage(message: Message): boolean {
    const author = this.memberlist.find(message.peer)
    const isRedundant = author !== undefined && this.#isRedundantAccusation(author, message)
    for (const { peer } of message.suspects) {
      const accused = this.memberlist.find(peer)
      if (accused !== undefined) this.#lastAccusedAt.set(accused, this.clock.now())
    }

    // An author that leaves no longer counts as a member, so discount its connection to this node.
    // Otherwise the author would seem to be connected to one more member than it is.
    const connections = message.connections - (message.goodbye?.kind === 'leaves' ? 1 : 0)
    const isUrgent = message.connections === 0
    if (author === undefined || (isUrgent && !isRedundant)) {
      return this.memberlist.needsForwarding(connections)
    }

    if (!isUrgent) this.#recordConnections(author, connections)
    return this.#partlyConnected.has(author)
  }

  /**
   * No node reaches a member that is away for a planned restart, so that connection is not missing.
   * It cannot hide one that was missing before, because the author may already count the member's
   * next incarnation.
   */
  #recordConnections(author: Member, connections: number): void {
    const { memberlist } = this
    if (!memberlist.needsForwarding(connections)) {
      this.#partlyConnected.delete(author)
      return
    }

    const away = memberlist
      .others()
      .filter((member) => member !== author && member.health.verdict.reason === 'restarts')
    if (memberlist.needsForwarding(connections + away.length)) this.#partlyConnected.add(author)
  }

  /**
   * Every neighbour accuses a member that has failed. Forwarding all those accusations would cost a
   * node with a large mesh the square of their number. The message of an author that has just been
   * accused is never redundant, because it is also that author's refutation.
   */
  #isRedundantAccusation(author: Member, { suspects, updates, goodbye }: Message): boolean {
    const { memberlist, clock } = this
    if (suspects.length === 0 || updates.length > 0 || goodbye !== undefined) return false
    if (memberlist.neighbours().length <= maxFewNeighbours) return false

    const accusedAt = this.#lastAccusedAt.get(author) ?? Number.NEGATIVE_INFINITY
    if (clock.now() < accusedAt + memberlist.heartbeatMs) return false

    return suspects.every(({ peer }) => {
      const accused = memberlist.find(peer)
      const accuserCount = accused?.health.challenge?.accusers.size ?? 0
      return accused?.status === 'dead' || accuserCount >= sufficientAccusers
    })
  }
}
