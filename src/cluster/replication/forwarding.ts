/**
 * Decides which published messages this node passes on: those whose author lacks a connection with some member. Nodes that start together are the
 * exception while they still connect with each other. Most of their messages would arrive several times, and take the processor time that the
 * handshakes need.
 */
import type { Clock } from '../environment.ts'
import type { Head } from '../feed/messages.ts'
import type { Member } from '../membership/member.ts'
import { meshMax, type Memberlist } from '../membership/memberlist.ts'

/** Nodes that start together get this time for each member to connect. They get the longer one if they still make new connections. */
const connectMsPerMember = { least: 1000, most: 5000 }
/** A node that has made no new connection for this time has all that it will get. */
const progressMs = 10_000

export class Forwarding {
  /** The most connections that each author has had, and since when. */
  readonly #progress = new WeakMap<Member, { readonly connections: number; readonly at: number }>()
  /** Others hear these through this node, and would miss them. */
  readonly #forwarded = new WeakSet<Member>()

  constructor(
    readonly memberlist: Memberlist,
    readonly clock: Clock,
  ) {}

  /** Whether some live members do not get the messages of a node with so many connections. */
  isPartial(connections: number): boolean {
    return connections < this.memberlist.knownCount - 1
  }

  isNeeded({ peer, connections }: Head): boolean {
    const author = this.memberlist.get(peer)
    if (connections > (this.#progress.get(author)?.connections ?? -1)) this.#progress.set(author, { connections, at: this.clock.now() })
    if (!this.isPartial(connections) || (!this.#forwarded.has(author) && this.#isConnecting(author))) return false
    this.#forwarded.add(author)
    return true
  }

  #isConnecting(author: Member): boolean {
    const { knownCount, self, detector } = this.memberlist
    if (knownCount > meshMax) return false
    const now = this.clock.now()
    const authorMs = this.clock.wallMs() - (author.description?.incarnation ?? Number.POSITIVE_INFINITY)
    const ownMs = now - self.health.appearedAt
    const leastMs = connectMsPerMember.least * knownCount
    const isProgressing = now - this.#progress.get(author)!.at < Math.min(leastMs, progressMs)
    // On a busy machine the starts lie further apart.
    const haveStartedTogether = Math.abs(authorMs - ownMs) < leastMs || detector.hasStalled
    return Math.max(authorMs, ownMs) < (haveStartedTogether && isProgressing ? connectMsPerMember.most * knownCount : leastMs)
  }
}
