/**
 * One run of a node, and the one place where its parts meet. The engine passes each input to the
 * parts that it concerns, and handles the events that they queue. No part calls one above it.
 */
import { resolve } from 'node:path'
import type { AnyChannel } from '../../model/channel.ts'
import { derivedEntityId, type EntityId } from '../../model/entity-id.ts'
import { LampfieldError } from '../../model/error.ts'
import type { Cancel } from '../environment.ts'
import { EventQueue } from '../event-queue.ts'
import { UndecodableError } from '../feed/codec.ts'
import type { Goodbye } from '../feed/messages.ts'
import { check, type Comparison } from '../inspection/check.ts'
import { keysOnlyOf } from '../inspection/entries.ts'
import { roundTrips } from '../inspection/round-trips.ts'
import { labelOf, type Member } from '../membership/member.ts'
import { interfaceEntityId } from '../network/identity.ts'
import type { NetworkHandlers } from '../network/network.ts'
import type { Settings } from '../options.ts'
import { Monitor, type MonitorPlugins } from './monitor.ts'
import { createParts, type EngineEvent, type Parts } from './parts.ts'
import type { Intent, WriteOptions } from '../replication/author.ts'
import { HandOver } from '../replication/sync/hand-over.ts'
import { Reporter, type Listeners } from './reporter.ts'
import { SelfDescription, type Role, type Run } from './self-description.ts'
import type { NodeStore } from '../storage/node-store.ts'
import type { RoundTripReport } from '../views.ts'
import { throwIfAborted, withAnyOf } from '../waiting.ts'

export interface LeaveOptions {
  readonly returnMs: number
  /** Without it, the node hands over only the writes of this run. */
  readonly handOverMs: number | undefined
}

/** A stop waits at most this long for other nodes to confirm its writes. Docker allows 10 s. */
const confirmationMaxMs = 5000

export class Engine {
  /** Callers only read them. All changes go through the methods of the engine. */
  readonly parts: Parts
  readonly monitor: Monitor
  readonly #events: EventQueue<EngineEvent>
  readonly #description: SelfDescription
  readonly #reporter: Reporter
  readonly #leaving = new AbortController()
  #run: Run
  /** The option `peers`. */
  #peers: readonly string[]
  #cancelTick: Cancel = () => {}

  constructor(
    settings: Settings,
    store: NodeStore,
    role: Readonly<Role>,
    listeners: Listeners,
    plugins: MonitorPlugins,
  ) {
    this.#events = new EventQueue(settings.clock, {
      onEvent: (event) => this.#handle(event),
      onError: (error) => this.parts.telemetry.onBug('the event queue', error),
    })
    this.parts = createParts(settings, store, this.#events)
    this.#description = new SelfDescription({ ...this.parts, role })
    this.#reporter = new Reporter(this.parts, listeners)
    this.monitor = new Monitor(this.parts, plugins, listeners, this.leaving)
    this.#peers = settings.peers

    const { peer } = this.parts.memberlist.self
    this.#run = {
      entity: settings.entityId ?? store.entity ?? firstEntityOf(settings, peer),
      incarnation: this.parts.incarnation,
    }
  }

  get entity(): EntityId {
    return this.#run.entity
  }

  /** Aborted when the run accepts no more writes. */
  get leaving(): AbortSignal {
    return this.#leaving.signal
  }

  /** Whether no event waits and no long work is paused. */
  get isIdle(): boolean {
    return this.#events.isEmpty
  }

  // Start and stop

  /**
   * Continues with what the data directory holds. All of it is in effect before the first `await`,
   * so that no stored value can overwrite one that the application sets during the start.
   */
  async restore(): Promise<void> {
    const { settings, store, lasting, author } = this.parts
    this.describe()
    lasting.restore()
    author.restore()
    this.#events.flush()
    this.#reporter.reportMove(store.cluster)

    await store.begin({ ...this.#run, cluster: settings.cluster })
  }

  async join(): Promise<void> {
    const { network, memberlist, detector, dialler, gossip, readiness } = this.parts
    // The application can have changed its metadata in `prepare`.
    this.describe()
    await gossip.prepare()
    await network.start(memberlist.self.feed.identity, this.#networkHandlers())

    this.#setSeeds()
    gossip.start()
    this.#tick()
    detector.start()
    dialler.start()
    gossip.commit()
    readiness.start()
  }

  /** Tells the other nodes, and closes the network. The store stays open. */
  async leave({ returnMs, handOverMs }: LeaveOptions): Promise<void> {
    const { network, detector, dialler, lasting, receiver, store } = this.parts
    const { scheduler, drain, readiness } = this.parts
    const areWritesSafe = returnMs > 0 && store.keepsLastingValues
    const waitMaxMs = handOverMs ?? (areWritesSafe ? 0 : confirmationMaxMs)

    if (waitMaxMs > 0) {
      await this.#handOver(returnMs, waitMaxMs, handOverMs === undefined ? 'writes' : 'all-values')
    } else {
      this.#endWrites(returnMs)
      this.parts.gossip.stop(goodbyeOf(returnMs))
    }

    this.parts.roster.update(this.parts.departures.forgotten())
    readiness.save()

    this.#cancelTick()
    for (const part of [lasting, scheduler, drain, detector, dialler, readiness]) part.stop()
    try {
      await network.stop(returnMs)
    } finally {
      this.#events.stop()
      receiver.stop()
    }
  }

  async #handOver(returnMs: number, maxMs: number, scope: 'writes' | 'all-values'): Promise<void> {
    const handOver = new HandOver(this.parts, maxMs)
    if (scope === 'all-values') {
      this.#endBoundValues(returnMs)
      await handOver.passOnValues()
    }

    this.#endWrites(returnMs)
    if (handOver.owesWrites) await handOver.passOnWrites()
    this.#reporter.reportStranded(handOver.strandedCount)

    this.parts.gossip.stop(goodbyeOf(returnMs))
    if (scope === 'all-values') await handOver.repeatGoodbye()
    handOver.end()
  }

  #endWrites(returnMs: number): void {
    this.#endBoundValues(returnMs)
    this.#leaving.abort()
    this.parts.author.stop()
    this.parts.gossip.commitAll()
  }

  /** After a planned restart the next run ends them, and can set them again without a gap. */
  #endBoundValues(returnMs: number): void {
    const { memberlist, author } = this.parts
    const hasNextRun = returnMs > 0 && memberlist.self.description?.isTemporary !== true
    if (!hasNextRun) author.endBoundValues()
  }

  // Inputs of the application

  /** Throws `limit-reached` if the key would be one too many. */
  set(
    channel: AnyChannel,
    key: string,
    value: unknown,
    options: WriteOptions,
  ): Promise<unknown> | undefined {
    return this.#input(() => this.parts.author.set(channel, key, value, options))
  }

  withdraw(channel: AnyChannel, key: string, intent: Intent): Promise<boolean> {
    return this.#input(() => this.parts.author.withdraw(channel, key, intent))
  }

  drain(): Promise<void> {
    return this.#input(() => this.parts.drain.wait())
  }

  async check(signal: AbortSignal | undefined): Promise<Comparison> {
    // The check covers all earlier writes, also those that wait for their commit.
    this.#input(() => this.parts.gossip.commitAll())
    const comparison = await withAnyOf([signal, this.leaving], (ended) => check(this.parts, ended))
    throwIfAborted(signal)
    return comparison
  }

  /** Measures with a device of its own, and removes it afterwards. */
  async roundTrips(
    channel: AnyChannel,
    changes: number,
    signal: AbortSignal | undefined,
  ): Promise<RoundTripReport> {
    const device = `Custom:lampfield-bench-${this.parts.memberlist.self.peer}`
    const change = (number: number): void => {
      void this.set(channel, device, number % 2 === 0 ? 'INUSE' : 'NOT_INUSE', { kept: false })
    }
    const report = await withAnyOf([signal, this.leaving], (ended) =>
      roundTrips(this.parts, { changes, change, signal: ended }),
    )
    if (this.leaving.aborted) {
      throw new LampfieldError('not-running', 'the node stopped during the measurement')
    }

    await this.withdraw(channel, device, 'clean-up')
    throwIfAborted(signal)
    return report
  }

  /** Publishes the description of this node, if it has changed. */
  describe(): void {
    this.#input(() => this.#description.publish(this.#run))
  }

  async useEntity(entity: EntityId): Promise<void> {
    this.#run = { ...this.#run, entity }
    this.describe()
    await this.parts.store.keepEntity(entity)
  }

  usePeers(peers: readonly string[]): void {
    this.#peers = peers
    this.#setSeeds()
  }

  /** Forgets a server and its mailboxes. Resolves with whether either was known. */
  async forget(server: string): Promise<boolean> {
    const { settings, departures, roster, replica } = this.parts
    const entities = departures.forget(server, roster.servers)
    if (entities !== undefined) {
      this.describe()
      this.#input(() => this.#sweepMembers())
    }

    // Of a server that this node has never met, only the entity ID in its values is known.
    const authors = entities ?? [server.toLowerCase()]
    const withdrawals = [...replica.states.values()].flatMap((state) => {
      const { channel } = state
      const canWrite =
        settings.channels.get(channel.name)?.publish === true && !this.leaving.aborted
      const keys =
        canWrite && channel.isForgottenWithServer === true
          ? keysOnlyOf(this.parts, state, authors)
          : []
      return keys.map((key) => this.withdraw(channel, key, 'clean-up'))
    })
    return (await Promise.all(withdrawals)).includes(true) || entities !== undefined
  }

  // Inputs of the network

  #networkHandlers(): NetworkHandlers {
    const { memberlist, detector, dialler, diagnosis } = this.parts
    return {
      onMessage: (data, from) => this.#onMessage(data, from),
      onRequest: (peer, data) => this.#onRequest(peer, data),
      onConnect: (peer, handshakeMs) => {
        this.#input(() => this.#onConnect(memberlist.getOrAdd(peer), handshakeMs))
      },
      onDisconnect: (peer, host) => {
        this.#input(() => this.#onDisconnect(memberlist.getOrAdd(peer), host))
      },
      onGreeting: (peer, isAck, roundTripMs) => {
        const member = memberlist.find(peer)
        if (member !== undefined) this.#input(() => this.#onGreeting(member, isAck, roundTripMs))
      },
      onData: (peer) => {
        const member = memberlist.find(peer)
        if (member !== undefined) this.#input(() => detector.onData(member))
      },
      onDiscover: (peer, addresses) => dialler.onDiscover(memberlist.getOrAdd(peer), addresses),
      onUnused: (peer) => dialler.onUnused(memberlist.getOrAdd(peer)),
      onObstacle: (failure) => diagnosis.onObstacle(failure),
      knownAddresses: () => this.#knownAddresses(),
    }
  }

  #onMessage(data: Uint8Array, from: string): boolean {
    try {
      return this.#input(() => this.parts.gossip.onMessage(data, from))
    } catch (error) {
      this.#reportFailedInput(from, error)
      return false
    }
  }

  *#onRequest(peer: string, data: Uint8Array): Generator<Uint8Array> {
    const { server, readiness } = this.parts
    try {
      yield* this.#input(() => server.respond(peer, data, readiness.stageFor(peer)))
    } catch (cause) {
      this.#reportFailedInput(peer, cause)
      // The peer must not take the parts so far for the whole response.
      throw new Error('the request could not be answered', { cause })
    }
  }

  /** libp2p would discard the error of a handler. */
  #reportFailedInput(peer: string, error: unknown): void {
    const { memberlist, telemetry } = this.parts
    const label = memberlist.labelOf(peer)
    if (error instanceof UndecodableError) telemetry.onDrop('undecodable', label)
    else telemetry.onBug(`a message from ${label}`, error)
  }

  #onConnect(member: Member, handshakeMs: number | undefined): void {
    const { detector, dialler, gossip, scheduler, telemetry } = this.parts
    telemetry.debug(`connected with ${labelOf(member)}`)
    dialler.onConnect(member)
    detector.onConnect(member, handshakeMs)
    scheduler.request('new connection', member.peer)
    // The servers behind a far one have missed this node for long.
    if (member.health.link?.isNear === false) gossip.commitSoon()
  }

  #onDisconnect(member: Member, host: string): void {
    const { detector, dialler, client, drain, telemetry } = this.parts
    telemetry.debug(`disconnected from ${labelOf(member)} at ${host}`)
    drain.onDisconnect(member)
    client.onDisconnect(member)
    detector.onDisconnect(member)
    dialler.onDisconnect(member, host)
  }

  #onGreeting(member: Member, isAck: boolean, roundTripMs: number | undefined): void {
    const { detector, drain } = this.parts
    if (!isAck) return detector.onPing(member)

    drain.onAck(member, roundTripMs ?? 0)
    if (roundTripMs === undefined) detector.onMessage(member)
    else detector.onAck(member, roundTripMs)
  }

  #knownAddresses(): string[] {
    const { memberlist, roster } = this.parts
    const ofMembers = memberlist
      .all()
      .flatMap(({ contact, description }) => [
        ...contact.addresses,
        ...(description?.addresses ?? []),
      ])
    return [...this.#peers, ...roster.addresses, ...ofMembers]
  }

  // Events

  /** Runs an input, and then handles all events that follow from it. */
  #input<Result>(take: () => Result): Result {
    const result = take()
    this.#events.flush()
    return result
  }

  #handle(event: EngineEvent): void {
    const { network, memberlist, detector, departures, dialler, replica, gossip, scheduler } =
      this.parts
    switch (event.type) {
      case 'change':
      case 'entry':
        return this.#reporter.reportState(event)

      case 'status-changed':
        this.#reporter.reportVerdict(event.member)
        replica.activate()
        if (detector.isAccusedHere(event.member)) gossip.commitSoon()
        if (event.member.status === 'dead') this.monitor.updateSoon()
        return this.#reporter.reportMember(event.member)

      case 'accused':
        return gossip.commitSoon()

      case 'connection-dead':
        this.parts.telemetry.debug(
          `closing the connection with ${memberlist.labelOf(event.peer)}: ${event.cause}`,
        )
        return network.disconnect(event.peer)

      case 'port-refused': {
        const member = memberlist.find(event.peer)
        if (member !== undefined) detector.onRefused(member)
        return
      }

      case 'described':
        if (event.member.description?.forgets !== undefined) departures.sweep()
        dialler.wake()
        return this.#reporter.reportMember(event.member)

      case 'activated':
        dialler.wake()
        return this.#reporter.reportMember(event.member)

      case 'deactivated':
        // The last lasting values of that feed can have reached only some nodes. They pass them on
        // once it is inactive there too.
        if (gossip.isPublishing) scheduler.requestSoon('member gone')
        return

      case 'lasting-key-unsettled':
        return this.parts.author.onUnsettled(event)

      case 'clock-moved':
        return this.parts.lasting.checkClocks()

      case 'view-heard':
        return scheduler.onView(event.member, event.view)

      case 'sync-wanted':
        return scheduler.request(event.trigger, event.peer)

      case 'evidence-wanted':
        return scheduler.request('late heartbeat', event.peer)
    }
  }

  // Maintenance

  /** Maintenance has its own timer, because a node that keeps publishing sends no heartbeats. */
  #tick(): void {
    const { settings, clock, store, memberlist, diagnosis, lasting, author, scheduler, readiness } =
      this.parts
    this.#cancelTick = clock.after(memberlist.heartbeatMs, () => this.#tick())

    this.#sweepMembers()
    this.describe()
    diagnosis.tick()
    this.monitor.update()
    this.#reporter.tick()
    store.retry(this.#run.incarnation)

    lasting.checkClocks()
    this.#events.run(lasting.tidy(settings.deletionsMax))
    this.#events.run(author.tidy())
    readiness.save()
    scheduler.tick()
    this.#events.flush()
  }

  #sweepMembers(): void {
    const { departures, roster } = this.parts
    const forgotten = departures.forgotten()
    const unlisted = roster.missing().filter(({ peer }) => forgotten.has(peer))
    departures.sweep()
    if (roster.update(forgotten)) this.#setSeeds()
    for (const server of unlisted) this.#reporter.reportForgotten(server)
  }

  #setSeeds(): void {
    this.parts.dialler.setSeeds(this.#peers, this.parts.roster.addresses)
  }
}

const goodbyeOf = (returnMs: number): Goodbye =>
  returnMs > 0 ? { kind: 'restarts', withinMs: returnMs } : { kind: 'leaves' }

/** The entity ID of a node that was given none, and has none in its store. */
function firstEntityOf({ dataDirectory }: Settings, peer: string): EntityId {
  if (dataDirectory === undefined) return derivedEntityId(peer)
  return derivedEntityId(`${interfaceEntityId() ?? peer} ${resolve(dataDirectory)}`)
}
