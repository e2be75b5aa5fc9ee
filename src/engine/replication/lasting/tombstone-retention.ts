/**
 * Decides whether the nodes must keep more tombstones than usual. A server that is cut off can
 * still write, and only a tombstone stops such a write from undoing a later deletion.
 *
 * A tombstone that one node discards is discarded by all, and a node that starts during the outage
 * may never have met the missing server. The others then tell it through their descriptions. They
 * do not do so otherwise, because each update of a feed adds to the work of healing a partition.
 */
import type { Clock } from '../../basics/clock.ts'
import type { KnownServers } from '../../membership/known-servers.ts'
import type { Memberlist } from '../../membership/memberlist.ts'

/** The time that a server which has returned gets to deliver its writes. */
const deliveryMs = 60_000

/** A node that has joined waits this many heartbeats for the others to say that they miss a server. */
const noticeHeartbeats = 3

export class TombstoneRetention {
  /** Until when this node awaits the writes of a server that is or was missing. */
  #awaitedUntil = Number.NEGATIVE_INFINITY
  #isAnnounced = false
  /** The peer IDs of the members at the last time when no server was missing. */
  #witnesses: ReadonlySet<string> = new Set()
  #heartbeatCount = 0

  constructor(
    private readonly memberlist: Memberlist,
    private readonly knownServers: Pick<KnownServers, 'missingServers'>,
    private readonly clock: Clock,
  ) {}

  /** Whether this node's description asks the others to keep their tombstones. */
  get isAnnounced(): boolean {
    return this.#isAnnounced
  }

  get isExtended(): boolean {
    if (this.#heartbeatCount <= noticeHeartbeats || this.clock.now() < this.#awaitedUntil) {
      return true
    }
    return this.memberlist
      .live()
      .some(({ status, description }) => status === 'suspect' || description?.awaitsWrites)
  }

  /** Call this once per heartbeat, after the node has joined. */
  update(): void {
    const { memberlist, knownServers, clock } = this
    this.#heartbeatCount += 1

    const isServerMissing =
      memberlist.servers().some(({ status }) => status === 'dead') ||
      knownServers.missingServers().length > 0
    if (isServerMissing) {
      this.#awaitedUntil = clock.now() + deliveryMs
      this.#isAnnounced ||= memberlist
        .live()
        .some((member) => member !== memberlist.self && !this.#witnesses.has(member.peer))
    } else if (clock.now() >= this.#awaitedUntil) {
      this.#isAnnounced = false
      this.#witnesses = new Set(memberlist.all().map(({ peer }) => peer))
    }
  }
}
