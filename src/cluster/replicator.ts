import type { AnyChannel } from '../model/channel.ts'
import { ClusterState, type StateHandlers } from '../model/cluster-state.ts'
import { Dialler } from './dialler.ts'
import { fullMembers, isTooLarge } from './entry-limit.ts'
import { pause, runInSteps, type Cancel, type Clock } from './environment.ts'
import { descriptionKey, OwnFeed, type Feed, type FeedCopy } from './feed.ts'
import type { Identity } from './identity.ts'
import { Isolation } from './isolation.ts'
import { differingStates, encodeOrphans, learnOrphans } from './lasting.ts'
import { isComplete, readDescription, type Description, type Member } from './member.ts'
import { Memberlist } from './memberlist.ts'
import { Head, Message, Question, Standing } from './messages.ts'
import type { Network } from './network.ts'
import type { Stored } from './segment.ts'

/** Changes within this time share a message. Each message takes some 0.5 ms of processor time here, and as much on every other node. */
const batchMs = 10
/** Larger messages are published without their updates. Each receiver then fetches them at its own pace. */
const updatesMaxBytes = 256 * 1024
const heartbeatsPerQuestion = 5
/** More heartbeats than a node sends between a snapshot and the return to it. */
const unknownHeartbeats = 1e9
/** When an answer stands still for this time, the next peer is asked as well. */
const patienceMs = 500

export interface ReplicatorOptions extends StateHandlers {
  readonly identity: Identity
  readonly network: Network
  readonly clock: Clock
  readonly heartbeatMs: number
  /** All channels of this node. */
  readonly channels: readonly AnyChannel[]
  /** How many entries the cluster can have. */
  readonly entriesMax: number
  /** Whether it looks for other nodes on the local network. */
  readonly isSearching?: boolean
  /** The status of a member changed, or it has a new description. */
  readonly onMember: (member: Member) => void
  /** Called before the first message, and then as often as an idle node sends heartbeats. */
  readonly onUpkeep: () => void
}

/**
 * Publishes the feed of this node, keeps a copy of every other one, and computes the cluster state from those that count. Every message
 * states the length of its author's feed, so missing updates are noticed and fetched.
 */
export class Replicator {
  readonly own: OwnFeed
  readonly memberlist: Memberlist
  readonly dialler: Dialler
  readonly isolation: Isolation
  readonly states: ReadonlyMap<string, ClusterState>
  readonly #options: ReplicatorOptions
  #isPublishing = false
  /** The feeds that count. */
  #active = new Set<Feed>()
  /** Feeds that began or ceased to count, and whose keys are still being computed: once for each such change. */
  readonly #changing: Feed[] = []

  #isCommitDue = false
  #committedAt = Number.NEGATIVE_INFINITY
  #signedAt = Number.NEGATIVE_INFINITY
  /** Another node suspects this one. */
  #isRefuting = false
  #upkeepCount = 0
  #cancelHeartbeat: Cancel = () => {}
  #cancelUpkeep: Cancel = () => {}

  /** Peers to ask for missing updates, and peers that have not answered yet. */
  readonly #toAsk = new Set<string>()
  readonly #asked = new Set<string>()
  #isAsking = false
  #neighbourTurn = 0
  #cancelComparison: Cancel = () => {}
  /** What each member knew of the lasting keys when it asked last. */
  readonly #compared = new WeakMap<Member, string>()
  /** When the last part of an answer arrived. */
  #answeredAt = 0

  constructor(options: ReplicatorOptions) {
    const { identity, network, clock, heartbeatMs, channels, isSearching = true, onMember } = options
    this.#options = options
    this.states = new Map(channels.map((channel) => [channel.name, new ClusterState(channel, options)]))
    this.own = new OwnFeed(identity)
    this.memberlist = new Memberlist(this.own, network, clock, heartbeatMs, (member) => {
      this.activate()
      onMember(member)
      if (member.status === 'suspect' && member.accusers.has(this.own.peer)) this.#commitSoon()
    })
    this.dialler = new Dialler(this.memberlist, network, clock)
    this.isolation = new Isolation(this.memberlist, this.dialler, clock, isSearching)
  }

  /** Whether it waits for answers, which can bring missing updates. */
  get isAsking(): boolean {
    return this.#toAsk.size + this.#asked.size > 0
  }

  /** Joins the cluster. */
  async start(): Promise<void> {
    const { network, identity, clock } = this.#options
    // Other nodes must find the feed complete. Otherwise they would switch to a part of it.
    while (this.own.hasChanges) {
      this.own.commit()
      await pause(clock, 0)
    }
    await network.start(identity, {
      onMessage: (data, neighbour) => this.#hear(data, neighbour),
      onRequest: (peer, data) => this.#answer(peer, data),
      onConnect: (peer) => {
        this.memberlist.connected(peer)
        this.fetch(peer)
      },
      onDisconnect: (peer, host) => this.memberlist.disconnected(peer, host),
      onDiscover: (peer, addresses) => this.memberlist.found(peer, addresses),
      onGreeting: (peer, isAnswer) => this.memberlist.greeted(peer, isAnswer),
      onObstacle: (obstacle) => this.isolation.note(obstacle),
    })
    this.#isPublishing = true
    this.#upkeep()
    this.memberlist.start()
    this.dialler.start()
    this.#commit()
  }

  /** Tells the other nodes that this one stops, and whether it will be back. */
  async stop(returnMs: number): Promise<void> {
    if (this.#isPublishing) {
      while (this.own.hasChanges) this.#commit()
      this.#publish(this.own.commit({ ...this.#head(), leaves: 1 + returnMs }))
    }
    this.#isPublishing = false
    this.#cancelHeartbeat()
    this.#cancelUpkeep()
    this.#cancelComparison()
    this.memberlist.stop()
    this.dialler.stop()
    await this.#options.network.stop()
  }

  /** Publishes an entry, or withdraws it with undefined. The cluster state here has it at once. */
  set(channel: string, key: string, entry: Stored | undefined): void {
    this.own.set(channel, key, entry)
    this.memberlist.counted(this.own.entryCount)
    this.#refresh(this.own, channel, key)
    this.#commitSoon()
  }

  /** The time of the newest entry of a key that was ever seen, also of members that are dead or cut off, or 0. */
  newestTime(channel: string, key: string): number {
    const known = this.states.get(channel)?.newest(key)?.time ?? 0
    return this.memberlist.all().reduce((newest, { feed }) => Math.max(newest, feed.get(channel, key)?.[1] ?? 0), known)
  }

  /** The members that cannot add names. */
  full(): Member[] {
    return fullMembers(this.memberlist.live(), this.#options.entriesMax)
  }

  /** Whether the limit of entries lets this node set a key. A lasting key that another node has set is no new name. */
  hasRoomFor(channel: string, key: string): boolean {
    if (this.own.get(channel, key) !== undefined || !this.full().some(({ feed }) => feed === this.own)) return true
    return this.states.get(channel)?.newest(key) !== undefined && this.own.entryCount < this.#options.entriesMax
  }

  describe(description: Description): void {
    const [known, time] = this.own.get(...descriptionKey) ?? [undefined, 0]
    if (JSON.stringify(known) !== JSON.stringify(description)) this.set(...descriptionKey, [description, time + 1])
  }

  /** Fetches everything that a peer has and this node lacks. */
  fetch(peer: string): void {
    this.#toAsk.add(peer)
    void this.#askNext()
  }

  /** Asks a peer for everything that is missing here, and returns what it has. */
  async ask(peer: string): Promise<Standing['feeds']> {
    const { network, clock } = this.#options
    const askedAt = clock.now()
    const heartbeat = this.own.heartbeat({ ...this.#head(), isSigned: false })
    const versions = this.memberlist
      .all()
      .map(({ feed, isIgnored, length }) => ({ peer: feed.peer, length: isIgnored ? length : feed.length }))
    const lasting = [...this.states].map(([channel, { digest }]) => ({ channel, digest }))
    let standing: Standing | undefined
    let lastingParts = 0
    let updates: Uint8Array[] = []
    for await (const data of network.request(peer, Question.encode({ heartbeat, versions, lasting }))) {
      this.#answeredAt = clock.now()
      if (standing === undefined) {
        standing = Standing.decode(data)
        lastingParts = standing.lastingParts ?? 0
        this.memberlist.answered(peer, clock.now() - askedAt, standing.wallMs)
        this.#noticeRollback(standing)
      } else if (lastingParts > 0) {
        lastingParts -= 1
        this.#learn(data, peer)
      } else {
        const part = Message.decode(data)
        updates = updates.concat(part.updates)
        // A long feed comes in parts, and only the whole has a hash.
        if (part.first + part.updates.length < part.length) continue
        this.#receive({ ...part, first: part.length - updates.length, updates }, peer, true)
        updates = []
      }
    }
    return standing?.feeds ?? []
  }

  /** Other neighbours may lack the same lasting values. They see it when this node asks them, and ask back. */
  #learn(part: Uint8Array, from: string): void {
    const news = learnOrphans(this.states, part, this.#options.clock.wallMs())
    for (const { channel, key } of news) this.#options.onNewest(channel, key)
    if (news.length > 0) for (const { peer } of this.memberlist.connections()) if (peer !== from) this.fetch(peer)
  }

  /** Others know more of the own feed than this node when its machine was set back to a snapshot. They would ignore it. */
  #noticeRollback({ feeds, heartbeat }: Standing): void {
    const { length = 0 } = feeds.find(({ peer }) => peer === this.own.peer) ?? {}
    const ownHeartbeat = this.own.head?.heartbeat ?? 0
    if (length <= this.own.length && (heartbeat ?? 0) <= ownHeartbeat) return
    // A node of 0.2 does not say which heartbeat it knows.
    this.own.continueAfter(heartbeat ?? ownHeartbeat + unknownHeartbeats, length)
    this.#commitSoon()
  }

  /** Chooses the feeds that count, and computes the keys of those for which this changed. */
  activate(): void {
    const active = this.memberlist.elect()
    const changed = [...this.#active, ...active].filter((feed) => feed.isActive !== active.has(feed))
    if (changed.length === 0) return
    this.#active = active
    for (const feed of changed) feed.isActive = active.has(feed)
    this.#changing.push(...changed)
    runInSteps(this.#options.clock, this.#refreshAll(changed), () => {
      for (const feed of changed) this.#changing.splice(this.#changing.indexOf(feed), 1)
    })
    if (changed.some(({ isActive }) => !isActive)) this.#compareSoon()
  }

  /** The last lasting values of a feed that has ceased to count can have reached only some nodes. They pass them on once it has ended there too. */
  #compareSoon(): void {
    this.#cancelComparison()
    if (this.#isPublishing) this.#cancelComparison = this.#options.clock.after(this.#options.heartbeatMs / 2, () => this.#askNeighbour())
  }

  *#refreshAll(feeds: readonly Feed[]): Generator<void> {
    for (const feed of feeds) {
      for (const key of feed.keys()) {
        if (key !== undefined && key[0] !== descriptionKey[0]) this.#refresh(feed, ...key)
        yield
      }
    }
  }

  /** A key of a feed changed. */
  #refresh(feed: Feed, channel: string, key: string): void {
    if (channel === descriptionKey[0]) this.#readDescription(feed)
    else this.states.get(channel)?.refresh(key, this.#changing.length === 0 ? [feed] : [feed, ...this.#changing])
  }

  #readDescription(feed: Feed): void {
    const member = this.memberlist.all().find((each) => each.feed === feed)
    const description = readDescription(feed.get(...descriptionKey)?.[0])
    if (member === undefined || description === undefined) return
    if (feed.entity !== description.entity) {
      // The entries of a feed belong to its entity: they end under the old one and begin under the new one.
      this.memberlist.describe(feed.peer, undefined)
      if (feed.isActive) this.activate()
      feed.entity = description.entity
    }
    this.memberlist.describe(feed.peer, description)
    // A copy is activated when it is complete.
    if (!feed.isBusy) this.activate()
    this.#options.onMember(member)
  }

  /** A published message arrived. Returns whether the neighbours of this node need it from here. */
  #hear(data: Uint8Array, neighbour: string): boolean {
    let message: Message
    try {
      message = Message.decode(data)
    } catch {
      return false
    }
    if (!this.#receive(message, neighbour, false)) return false
    this.memberlist.hearGossip(message)
    if (message.suspects.some(({ peer }) => peer === this.own.peer)) {
      this.#isRefuting = true
      this.#commitSoon()
    }
    return message.signature.length > 0 && this.memberlist.needsForwarding(message)
  }

  /** Returns whether the message is a genuine one of another node. */
  #receive(message: Message, neighbour: string, isAnswer: boolean): boolean {
    // Neighbours would take a message that this node forwards in its own name for genuine.
    if (message.peer === this.own.peer || !this.#isGenuine(message, neighbour)) return false
    const member = this.memberlist.get(message.peer)
    if (neighbour === message.peer) this.memberlist.greeted(neighbour, true)
    if (!isAnswer || neighbour === message.peer) this.memberlist.hear(message)
    else if (!this.memberlist.hearPassedOn(message)) return true
    const feed = member.feed as FeedCopy
    if (feed.isBusy || this.#isOverLimit(member)) return true
    runInSteps(this.#options.clock, this.#extend(feed, message, isAnswer), () => {
      if (!feed.isActive) this.activate()
      if (isComplete(member)) return
      // After an answer only the author is sure to have more. Otherwise its next heartbeat leads to another question.
      if (!isAnswer) this.fetch(neighbour)
      else if (member.isConnected) this.fetch(member.peer)
    })
    return true
  }

  *#extend(feed: FeedCopy, message: Message, isAnswer: boolean): Generator<void> {
    // The feed can cease to count between two steps. The keys that it has lost until then must still leave the cluster state.
    const counted = feed.isActive || this.#changing.includes(feed)
    for (const keys of feed.receive(message, isAnswer)) {
      for (const [channel, key] of keys ?? []) {
        if (counted || channel === descriptionKey[0]) this.#refresh(feed, channel, key)
      }
      yield
    }
  }

  /** The connection has already proved the key of the neighbour itself. */
  #isGenuine(message: Message, neighbour: string): boolean {
    return message.peer === neighbour || this.own.identity.verify(message.peer, Head.encode(message), message.signature)
  }

  /** Ignores a member as long as it has too many entries. */
  #isOverLimit(member: Member): boolean {
    const others = this.memberlist.all().filter((other) => other !== member && other.feed !== this.own)
    const isOver = isTooLarge(member, others, this.#options.entriesMax)
    if (isOver === member.isIgnored) return isOver
    this.memberlist.ignore(member.peer, isOver)
    this.activate()
    return isOver
  }

  #answer(peer: string, data: Uint8Array): Iterable<Uint8Array> {
    const { heartbeat, versions, lasting = [] } = Question.decode(data)
    if (heartbeat.peer === peer) this.memberlist.hear(heartbeat)
    const differing = differingStates(this.states, lasting)
    const [member, remembered] = [this.memberlist.get(peer), JSON.stringify(lasting)]
    // Once for each state of the peer, because nodes with different settings never agree.
    if (differing.length > 0 && this.#compared.get(member) !== remembered) this.fetch(peer)
    this.#compared.set(member, remembered)
    return this.#answerParts(peer, new Map(versions.map((version) => [version.peer, version.length])), encodeOrphans(differing))
  }

  *#answerParts(asker: string, known: ReadonlyMap<string, number>, orphans: readonly Uint8Array[]): Generator<Uint8Array> {
    this.own.heartbeat({ ...this.#head(), isSigned: true })
    const feeds = this.memberlist.all().map(({ feed }) => feed)
    const { heartbeat, passedOnHeartbeat } = this.memberlist.get(asker)
    yield Standing.encode({
      feeds: feeds.map(({ peer, length, isActive }) => ({ peer, length, counts: Number(isActive) })),
      heartbeat: Math.max(heartbeat, passedOnHeartbeat),
      wallMs: Math.max(0, this.#options.clock.wallMs()),
      lastingParts: orphans.length,
    })
    yield* orphans
    for (const feed of feeds) {
      const length = known.get(feed.peer) ?? 0
      // The own feed is always included, because its head is a heartbeat.
      if (feed !== this.own && !(feed.isActive && feed.length > length && feed.canBePassedOn)) continue
      for (const message of feed.since(length)) yield Message.encode(message)
    }
  }

  /** Asks one peer at a time, so that a new node gets each feed only once. */
  async #askNext(): Promise<void> {
    const { clock } = this.#options
    const peer = [...this.#toAsk].find((each) => !this.#asked.has(each))
    if (this.#isAsking || peer === undefined) return
    this.#isAsking = true
    this.#toAsk.delete(peer)
    this.#asked.add(peer)
    // A peer that does not answer is dead, or its next heartbeat leads to another question.
    const done = this.ask(peer)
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

  /** The first change after a pause is published at the end of the current turn. The following ones wait and share a message. */
  #commitSoon(): void {
    if (this.#isCommitDue || !this.#isPublishing) return
    this.#isCommitDue = true
    const waitMs = this.#committedAt + batchMs - this.#options.clock.now()
    if (waitMs <= 0) queueMicrotask(() => this.#commit())
    else this.#options.clock.after(waitMs, () => this.#commit())
  }

  #commit(): void {
    this.#isCommitDue = false
    this.#committedAt = this.#options.clock.now()
    if (!this.#isPublishing) return
    this.#publish(this.own.commit(this.#head()))
    if (!this.own.hasChanges) return
    this.#isCommitDue = true
    this.#options.clock.after(0, () => this.#commit())
  }

  /** It has a timer of its own, because a node that publishes changes all the time sends no heartbeats. */
  #upkeep(): void {
    this.#cancelUpkeep = this.#options.clock.after(this.memberlist.heartbeatMs, () => this.#upkeep())
    this.#options.onUpkeep()
    this.#upkeepCount += 1
    if (this.#upkeepCount % heartbeatsPerQuestion === 0) this.#askNeighbour()
  }

  /** Compares lasting values and clocks with another neighbour each time, and measures the round trip. */
  #askNeighbour(): void {
    const neighbours = this.memberlist.connections().filter(({ status }) => status === 'alive')
    this.#neighbourTurn += 1
    if (neighbours.length > 0) this.fetch(neighbours[this.#neighbourTurn % neighbours.length]!.peer)
  }

  /** Some messages are always signed, so that the others can pass on the feed of this node to a new one. */
  #head(): Parameters<OwnFeed['commit']>[0] {
    const { clock, heartbeatMs } = this.#options
    const nextMs = this.memberlist.heartbeatMs
    const suspects = this.memberlist.suspects()
    // A suspicion and its refutation must reach every node, also where a connection is dead. So all nodes forward them.
    const connections = this.#isRefuting || suspects.length > 0 ? 0 : this.memberlist.connections().length
    const isSigned = this.memberlist.isPartial(connections) || clock.now() - this.#signedAt > heartbeatMs / 2
    return { nextMs, connections, suspects, isSigned }
  }

  /** Every message is also a heartbeat. A separate heartbeat follows only when nothing else was published. */
  #publish(message: Message): void {
    const { network, clock } = this.#options
    if (message.signature.length > 0) this.#signedAt = clock.now()
    this.#isRefuting = false
    const data = Message.encode(message)
    network.publish(data.length > updatesMaxBytes ? Message.encode({ ...message, first: message.length, updates: [] }) : data)
    this.#cancelHeartbeat()
    this.#cancelHeartbeat = clock.after(this.memberlist.heartbeatMs, () => this.#commit())
  }
}
