/**
 * Anti-entropy fetches what gossip did not deliver. A node sends its version vector and the digests of its lasting values to a neighbour, which responds
 * with all that is missing.
 */
import type { Cancel, Clock } from '../environment.ts'
import { Message, SyncRequest, SyncResponse } from '../feed/messages.ts'
import type { Member } from '../membership/member.ts'
import type { Memberlist } from '../membership/memberlist.ts'
import type { Network } from '../network/network.ts'
import { differingStates, encodeRetained, learnRetained } from './lasting.ts'
import type { Replica } from './replica.ts'
import type { Replicator } from './replicator.ts'

const heartbeatsPerSync = 5
/** More heartbeats than a node sends between a snapshot and the return to it. */
const unknownHeartbeats = 1e9
/** When a response stands still for this time, the next peer is asked as well. */
const patienceMs = 500

export class AntiEntropy {
  /** Peers to ask for missing updates, and peers that have not answered yet. */
  readonly #toAsk = new Set<string>()
  readonly #asked = new Set<string>()
  #isAsking = false
  #tickCount = 0
  #neighbourTurn = 0
  /** Cancels the comparison that is due. */
  stop: Cancel = () => {}
  /** What each member knew of the lasting keys when it asked last. */
  readonly #compared = new WeakMap<Member, string>()
  /** When the last part of a response arrived. */
  #answeredAt = 0

  constructor(
    readonly replica: Replica,
    readonly replicator: Pick<Replicator, 'head' | 'commitSoon' | 'isPublishing'>,
    readonly memberlist: Memberlist,
    readonly network: Pick<Network, 'request'>,
    readonly clock: Clock,
  ) {}

  /** Whether it waits for responses, which can bring missing updates. */
  get isSyncing(): boolean {
    return this.#toAsk.size + this.#asked.size > 0
  }

  /** Fetches everything that a peer has and this node lacks. */
  fetch(peer: string): void {
    this.#toAsk.add(peer)
    void this.#askNext()
  }

  /** Asks a peer for everything that is missing here, and returns what it has. */
  async sync(peer: string): Promise<SyncResponse['feeds']> {
    const { network, clock } = this
    const askedAt = clock.now()
    const heartbeat = this.replica.own.heartbeat({ ...this.replicator.head(), isSigned: false })
    const versions = this.memberlist
      .all()
      .map(({ feed, isIgnored, length }) => ({ peer: feed.peer, length: isIgnored ? length : feed.length }))
    const lasting = [...this.replica.states].map(([channel, { digest }]) => ({ channel, digest }))
    let response: SyncResponse | undefined
    let lastingParts = 0
    let updates: Uint8Array[] = []
    for await (const data of network.request(peer, SyncRequest.encode({ heartbeat, versions, lasting }))) {
      this.#answeredAt = clock.now()
      if (response === undefined) {
        response = SyncResponse.decode(data)
        lastingParts = response.lastingParts ?? 0
        this.memberlist.answered(peer, clock.now() - askedAt, response.wallMs)
        this.#noticeRollback(response)
      } else if (lastingParts > 0) {
        lastingParts -= 1
        this.#learn(data, peer)
      } else {
        const part = Message.decode(data)
        updates = updates.concat(part.updates)
        // A long feed comes in parts, and only the whole has a hash.
        if (part.first + part.updates.length < part.length) continue
        this.replica.receive({ ...part, first: part.length - updates.length, updates }, peer, true)
        updates = []
      }
    }
    return response?.feeds ?? []
  }

  /** Other neighbours may lack the same lasting values. They see it when this node asks them, and ask back. */
  #learn(part: Uint8Array, from: string): void {
    const news = learnRetained(this.replica.states, part, this.clock.wallMs())
    for (const { channel, key } of news) this.replica.options.onNewest(channel, key)
    if (news.length > 0) for (const { peer } of this.memberlist.connections()) if (peer !== from) this.fetch(peer)
  }

  /** Others know more of the own feed than this node when its machine was set back to a snapshot. They would ignore it. */
  #noticeRollback({ feeds, heartbeat }: SyncResponse): void {
    const { length = 0 } = feeds.find(({ peer }) => peer === this.replica.own.peer) ?? {}
    const ownHeartbeat = this.replica.own.head?.heartbeat ?? 0
    if (length <= this.replica.own.length && (heartbeat ?? 0) <= ownHeartbeat) return
    // A node of 0.2 does not say which heartbeat it knows.
    this.replica.own.continueAfter(heartbeat ?? ownHeartbeat + unknownHeartbeats, length)
    this.replicator.commitSoon()
  }

  /** The last lasting values of a feed that has ceased to count can have reached only some nodes. They pass them on once it has ended there too. */
  compareSoon(): void {
    this.stop()
    if (this.replicator.isPublishing) this.stop = this.clock.after(this.memberlist.minHeartbeatMs / 2, () => this.#syncWithNeighbour())
  }

  /** The parts of the response to a sync request. */
  respond(peer: string, data: Uint8Array): Iterable<Uint8Array> {
    const { heartbeat, versions, lasting = [] } = SyncRequest.decode(data)
    if (heartbeat.peer === peer) this.memberlist.hear(heartbeat)
    const differing = differingStates(this.replica.states, lasting)
    const [member, remembered] = [this.memberlist.get(peer), JSON.stringify(lasting)]
    // Sync back once per digest. Nodes with different settings never match, and would loop.
    if (differing.length > 0 && this.#compared.get(member) !== remembered) this.fetch(peer)
    this.#compared.set(member, remembered)
    return this.#responseParts(peer, new Map(versions.map((version) => [version.peer, version.length])), encodeRetained(differing))
  }

  *#responseParts(asker: string, known: ReadonlyMap<string, number>, retained: readonly Uint8Array[]): Generator<Uint8Array> {
    this.replica.own.heartbeat({ ...this.replicator.head(), isSigned: true })
    const feeds = this.memberlist.all().map(({ feed }) => feed)
    const { health, passedOnHeartbeat } = this.memberlist.get(asker)
    yield SyncResponse.encode({
      feeds: feeds.map(({ peer, length, isActive }) => ({ peer, length, counts: Number(isActive) })),
      heartbeat: Math.max(health.heartbeat, passedOnHeartbeat),
      wallMs: Math.max(0, this.clock.wallMs()),
      lastingParts: retained.length,
    })
    yield* retained
    for (const feed of feeds) {
      const length = known.get(feed.peer) ?? 0
      // The own feed is always included, because its head is a heartbeat.
      if (feed !== this.replica.own && !(feed.isActive && feed.length > length && feed.canBePassedOn)) continue
      for (const message of feed.since(length)) yield Message.encode(message)
    }
  }

  /** Asks one peer at a time, so that a new node gets each feed only once. */
  async #askNext(): Promise<void> {
    const { clock } = this
    const peer = [...this.#toAsk].find((each) => !this.#asked.has(each))
    if (this.#isAsking || peer === undefined) return
    this.#isAsking = true
    this.#toAsk.delete(peer)
    this.#asked.add(peer)
    // A peer that does not answer is dead, or its next heartbeat leads to another sync.
    const done = this.sync(peer)
      .catch(() => {})
      .then(() => {
        this.#asked.delete(peer)
        void this.#askNext()
      })
    while (this.#asked.has(peer)) {
      let cancel: Cancel = () => {}
      await Promise.race([done, new Promise<void>((resolve) => (cancel = clock.after(patienceMs, resolve)))])
      cancel()
      if (clock.now() - this.#answeredAt >= patienceMs) break
    }
    this.#isAsking = false
    void this.#askNext()
  }

  /** Call it as often as an idle node sends heartbeats. */
  tick(): void {
    this.#tickCount += 1
    if (this.#tickCount % heartbeatsPerSync === 0) this.#syncWithNeighbour()
  }

  /** Compares lasting values and clocks with another neighbour each time, and measures the round trip. */
  #syncWithNeighbour(): void {
    const neighbours = this.memberlist.connections().filter(({ status }) => status === 'alive')
    this.#neighbourTurn += 1
    if (neighbours.length > 0) this.fetch(neighbours[this.#neighbourTurn % neighbours.length]!.peer)
  }
}
