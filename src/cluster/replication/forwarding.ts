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
  /** The most connections that each author has had, and since when. Undefined once its start is over. */
  readonly #starts = new WeakMap<Member, { readonly connections: number; readonly at: number } | undefined>()

  constructor(
    readonly memberlist: Memberlist,
    readonly clock: Clock,
  ) {}

  /** Whether some live members do not get the messages of a node with so many connections. */
  isPartial(connections: number): boolean {
    return connections < this.memberlist.knownCount - 1
  }

  isNeeded({ peer, connections }: Head): boolean {
    return this.isPartial(connections) && !this.#isConnecting(this.memberlist.get(peer), connections)
  }

  #isConnecting(author: Member, connections: number): boolean {
    const { knownCount, self } = this.memberlist
    if (knownCount > meshMax) return false
    const now = this.clock.now()
    const authorMs = this.clock.wallMs() - (author.description?.incarnation ?? Number.POSITIVE_INFINITY)
    const ageMs = Math.max(authorMs, now - self.health.appearedAt)
    const known = this.#starts.get(author)
    if (known === undefined && this.#starts.has(author)) return false
    const start = known === undefined || connections > known.connections ? { connections, at: now } : known
    const leastMs = connectMsPerMember.least * knownCount
    const isConnecting = ageMs < leastMs || (ageMs < connectMsPerMember.most * knownCount && now - start.at < Math.min(leastMs, progressMs))
    // Others have heard it through this node now, and would miss it.
    this.#starts.set(author, isConnecting ? start : undefined)
    return isConnecting
  }
}
