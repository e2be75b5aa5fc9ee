/**
 * Simulates when a node sends mDNS packets, as `engine/libp2p/discovery` does. Only a faithful
 * network uses this. See `VirtualLan.isFaithful`.
 */
import { every, type Clock } from '../engine/basics/clock.ts'

/** The time from the start of a node until its first packets. */
const startDelayMs = { min: 50, max: 200 }
/** A node announces itself, and answers a query, at most once in this time. */
const minIntervalMs = 1000
const announcementIntervalMs = 5000
const announcerExpiryMs = 12_000
const queryIntervalMs = 60_000
const answersPerQuery = 3

/** @internal */
export interface MdnsPacket {
  readonly kind: 'announcement' | 'query' | 'answer'
  readonly peer: string
}

/** @internal The node whose packets a `VirtualMdns` sends. */
export interface MdnsNode {
  readonly peer: string
  /** The connected peers, by peer ID. */
  readonly neighbours: ReadonlyMap<string, unknown>
  multicast(packet: MdnsPacket): void
}

/** @internal */
export class VirtualMdns {
  /** When each node last announced itself, by peer ID. */
  readonly #announcedAt = new Map<string, number>()
  #nextAnnouncementAt = 0
  #nextAnswerAt = 0
  #isAnnouncementDue = false

  /** The clock's timers must end with the node. */
  constructor(
    private readonly node: MdnsNode,
    private readonly clock: Clock,
    private readonly random: () => number,
  ) {}

  start(): void {
    const { clock } = this
    const { min, max } = startDelayMs
    const announceIfDesignated = (): void => {
      if (this.#isDesignated()) this.#announce()
    }

    clock.after(min + (max - min) * this.random(), () => {
      this.#announce()
      this.#send('query')
      clock.after(minIntervalMs, () => this.#announce())
      every(clock, announcementIntervalMs, announceIfDesignated)
      every(clock, queryIntervalMs, () => this.#send('query'))
    })
  }

  onPacket({ kind, peer }: MdnsPacket): void {
    if (kind === 'query') this.#answerQuery()
    if (kind !== 'announcement') return

    const isNew = !this.#isAnnouncing(peer) && !this.node.neighbours.has(peer)
    this.#announcedAt.set(peer, this.clock.now())
    if (isNew) this.#answerNewNode()
  }

  #answerQuery(): void {
    const now = this.clock.now()
    if (now < this.#nextAnswerAt) return

    this.#nextAnswerAt = now + minIntervalMs
    if (this.random() * (this.node.neighbours.size + 1) < answersPerQuery) this.#send('answer')
  }

  #answerNewNode(): void {
    if (this.#isAnnouncementDue) return

    this.#isAnnouncementDue = true
    this.clock.after(this.#nextAnnouncementAt - this.clock.now(), () => {
      if (this.#isAnnouncementDue && this.#isDesignated()) this.#announce()
      this.#isAnnouncementDue = false
    })
  }

  /** Returns true unless a neighbour with a smaller peer ID announces itself. */
  #isDesignated(): boolean {
    const { peer, neighbours } = this.node
    return ![...neighbours.keys()].some((other) => other < peer && this.#isAnnouncing(other))
  }

  #isAnnouncing(peer: string): boolean {
    const announcedAt = this.#announcedAt.get(peer) ?? Number.NEGATIVE_INFINITY
    return announcedAt > this.clock.now() - announcerExpiryMs
  }

  #announce(): void {
    this.#nextAnnouncementAt = this.clock.now() + minIntervalMs
    this.#isAnnouncementDue = false
    this.#send('announcement')
  }

  #send(kind: MdnsPacket['kind']): void {
    this.node.multicast({ kind, peer: this.node.peer })
  }
}
