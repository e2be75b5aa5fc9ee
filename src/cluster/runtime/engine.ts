/**
 * One run of a node, and the one place where its parts meet. The engine passes each input to the
 * parts that it concerns, and handles the events that they queue. No part calls one above it.
 */
import { resolve } from 'node:path'
import type { AnyChannel } from '../../model/channel.ts'
import { deriveEntityId, type EntityId } from '../../model/entity-id.ts'
import { LampfieldError } from '../../model/error.ts'
import type { Cancel } from '../environment.ts'
import { EventQueue } from '../event-queue.ts'
import { UndecodableError } from '../feed/codec.ts'
import type { Goodbye } from '../feed/messages.ts'
import { checkCluster, type ClusterCheckResult } from '../inspection/check.ts'
import { orphanedKeysOf } from '../inspection/entries.ts'
import { measureRoundTrips } from '../inspection/round-trips.ts'
import { labelOf, type Member } from '../membership/member.ts'
import { entityIdFromInterfaces } from '../network/identity.ts'
import type { NetworkHandlers } from '../network/network.ts'
import type { Settings } from '../options.ts'
import { Monitor, type MonitorPlugins } from './monitor.ts'
import { createComponents, type EngineEvent, type Components } from './components.ts'
import type { WithdrawalIntent, WriteOptions } from '../replication/local-writer.ts'
import { Handoff } from '../replication/sync/handoff.ts'
import { Reporter, type NodeListeners } from './reporter.ts'
import {
  SelfDescription,
  type ApplicationRole,
  type IncarnationIdentity,
} from './self-description.ts'
import type { NodeStore } from '../storage/node-store.ts'
import type { RoundTripReport } from '../views.ts'
import { throwIfAborted, withCombinedSignal } from '../waiting.ts'

export interface LeaveOptions {
  readonly returnMs: number
  /** Without it, the node hands over only the writes of this run. */
  readonly handOverMs: number | undefined
}

/** A stop waits at most this long for other nodes to confirm its writes. Docker allows 10 s. */
const defaultHandoffTimeoutMs = 5000

export class Engine {
  /** Callers only read them. All changes go through the methods of the engine. */
  readonly components: Components
  readonly monitor: Monitor
  readonly #events: EventQueue<EngineEvent>
  readonly #selfDescription: SelfDescription
  readonly #reporter: Reporter
  readonly #leavingController = new AbortController()
  #identity: IncarnationIdentity
  /** The option `peers`. */
  #peers: readonly string[]
  #cancelTick: Cancel = () => {}

  constructor(
    settings: Settings,
    store: NodeStore,
    role: Readonly<ApplicationRole>,
    listeners: NodeListeners,
    plugins: MonitorPlugins,
  ) {
    this.#events = new EventQueue(settings.clock, {
      onEvent: (event) => this.#handleEvent(event),
      onError: (error) => this.components.telemetry.onBug('the event queue', error),
    })
    this.components = createComponents(settings, store, this.#events)
    this.#selfDescription = new SelfDescription({ ...this.components, role })
    this.#reporter = new Reporter(this.components, listeners)
    this.monitor = new Monitor(this.components, plugins, listeners, this.leaving)
    this.#peers = settings.peers

    const { peer } = this.components.memberlist.self
    this.#identity = {
      entity: settings.entityId ?? store.entity ?? deriveInitialEntityId(settings, peer),
      incarnation: this.components.incarnation,
    }
  }

  get entity(): EntityId {
    return this.#identity.entity
  }

  /** Aborted when the run accepts no more writes. */
  get leaving(): AbortSignal {
    return this.#leavingController.signal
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
    const { settings, store, lasting, localWriter } = this.components
    this.publishDescription()
    lasting.restore()
    localWriter.restore()
    this.#events.flush()
    this.#reporter.reportClusterChange(store.cluster)

    await store.recordStart({ ...this.#identity, cluster: settings.cluster })
  }

  async join(): Promise<void> {
    const { network, memberlist, detector, dialler, gossip, readiness } = this.components
    // The application can have changed its metadata in `prepare`.
    this.publishDescription()
    await gossip.prepare()
    await network.start(memberlist.self.feed.identity, this.#createNetworkHandlers())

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
    const { network, detector, dialler, lasting, receiver, store } = this.components
    const { scheduler, drain, readiness } = this.components
    const areWritesSafe = returnMs > 0 && store.persistsLastingValues
    const handoffTimeoutMs = handOverMs ?? (areWritesSafe ? 0 : defaultHandoffTimeoutMs)

    if (handoffTimeoutMs > 0) {
      await this.#handOff(
        returnMs,
        handoffTimeoutMs,
        handOverMs === undefined ? 'writes' : 'all-values',
      )
    } else {
      this.#stopWrites(returnMs)
      this.components.gossip.stop(goodbyeOf(returnMs))
    }

    this.components.knownServers.update(this.components.departures.forgottenPeers())
    readiness.persist()

    this.#cancelTick()
    for (const component of [lasting, scheduler, drain, detector, dialler, readiness]) {
      component.stop()
    }
    try {
      await network.stop(returnMs)
    } finally {
      this.#events.stop()
      receiver.stop()
    }
  }

  async #handOff(
    returnMs: number,
    timeoutMs: number,
    scope: 'writes' | 'all-values',
  ): Promise<void> {
    const handoff = new Handoff(this.components, timeoutMs)
    if (scope === 'all-values') {
      this.#deleteBoundValues(returnMs)
      await handoff.handOffValues()
    }

    this.#stopWrites(returnMs)
    if (handoff.hasWritesToHandOff) await handoff.handOffWrites()
    this.#reporter.reportUnacknowledgedWrites(handoff.strandedWriteCount)

    this.components.gossip.stop(goodbyeOf(returnMs))
    if (scope === 'all-values') await handoff.repeatGoodbye()
    handoff.end()
  }

  #stopWrites(returnMs: number): void {
    this.#deleteBoundValues(returnMs)
    this.#leavingController.abort()
    this.components.localWriter.stop()
    this.components.gossip.commitAll()
  }

  /** After a planned restart the next run ends them, and can set them again without a gap. */
  #deleteBoundValues(returnMs: number): void {
    const { memberlist, localWriter } = this.components
    const willRestart = returnMs > 0 && memberlist.self.description?.isTemporary !== true
    if (!willRestart) localWriter.deleteBoundValues()
  }

  // Inputs of the application

  /** Throws `limit-reached` if the key would be one too many. */
  set(
    channel: AnyChannel,
    key: string,
    value: unknown,
    options: WriteOptions,
  ): Promise<unknown> | undefined {
    return this.#runAndFlush(() => this.components.localWriter.set(channel, key, value, options))
  }

  withdraw(channel: AnyChannel, key: string, intent: WithdrawalIntent): Promise<boolean> {
    return this.#runAndFlush(() => this.components.localWriter.withdraw(channel, key, intent))
  }

  drain(): Promise<void> {
    return this.#runAndFlush(() => this.components.drain.wait())
  }

  async check(signal: AbortSignal | undefined): Promise<ClusterCheckResult> {
    // The check covers all earlier writes, also those that wait for their commit.
    this.#runAndFlush(() => this.components.gossip.commitAll())
    const comparison = await withCombinedSignal([signal, this.leaving], (combinedSignal) =>
      checkCluster(this.components, combinedSignal),
    )
    throwIfAborted(signal)
    return comparison
  }

  /** Measures with a device of its own, and removes it afterwards. */
  async measureRoundTrips(
    channel: AnyChannel,
    changes: number,
    signal: AbortSignal | undefined,
  ): Promise<RoundTripReport> {
    const device = `Custom:lampfield-bench-${this.components.memberlist.self.peer}`
    const makeChange = (index: number): void => {
      void this.set(channel, device, index % 2 === 0 ? 'INUSE' : 'NOT_INUSE', { kept: false })
    }
    const report = await withCombinedSignal([signal, this.leaving], (combinedSignal) =>
      measureRoundTrips(this.components, { changes, makeChange, signal: combinedSignal }),
    )
    if (this.leaving.aborted) {
      throw new LampfieldError('not-running', 'the node stopped during the measurement')
    }

    await this.withdraw(channel, device, 'clean-up')
    throwIfAborted(signal)
    return report
  }

  /** Publishes the description of this node, if it has changed. */
  publishDescription(): void {
    this.#runAndFlush(() => this.#selfDescription.publish(this.#identity))
  }

  async useEntity(entity: EntityId): Promise<void> {
    this.#identity = { ...this.#identity, entity }
    this.publishDescription()
    await this.components.store.persistEntity(entity)
  }

  usePeers(peers: readonly string[]): void {
    this.#peers = peers
    this.#setSeeds()
  }

  /** Forgets a server and its mailboxes. Resolves with whether either was known. */
  async forget(server: string): Promise<boolean> {
    const { settings, departures, knownServers, replica } = this.components
    const entities = departures.forget(server, knownServers.servers)
    if (entities !== undefined) {
      this.publishDescription()
      this.#runAndFlush(() => this.#sweepMembers())
    }

    // Of a server that this node has never met, only the entity ID in its values is known.
    const authors = entities ?? [server.toLowerCase()]
    const withdrawals = [...replica.states.values()].flatMap((state) => {
      const { channel } = state
      const canWrite =
        settings.channels.get(channel.name)?.publish === true && !this.leaving.aborted
      const keys =
        canWrite && channel.isForgottenWithServer === true
          ? orphanedKeysOf(this.components, state, authors)
          : []
      return keys.map((key) => this.withdraw(channel, key, 'clean-up'))
    })
    return (await Promise.all(withdrawals)).includes(true) || entities !== undefined
  }

  // Inputs of the network

  #createNetworkHandlers(): NetworkHandlers {
    const { memberlist, detector, dialler, diagnosis } = this.components
    return {
      onMessage: (data, from) => this.#onMessage(data, from),
      onRequest: (peer, data) => this.#onRequest(peer, data),
      onConnect: (peer, handshakeMs) => {
        this.#runAndFlush(() => this.#onConnect(memberlist.getOrAdd(peer), handshakeMs))
      },
      onDisconnect: (peer, host) => {
        this.#runAndFlush(() => this.#onDisconnect(memberlist.getOrAdd(peer), host))
      },
      onGreeting: (peer, isAck, roundTripMs) => {
        const member = memberlist.find(peer)
        if (member !== undefined) {
          this.#runAndFlush(() => this.#onPingOrAck(member, isAck, roundTripMs))
        }
      },
      onData: (peer) => {
        const member = memberlist.find(peer)
        if (member !== undefined) this.#runAndFlush(() => detector.onData(member))
      },
      onDiscover: (peer, addresses) => dialler.onDiscover(memberlist.getOrAdd(peer), addresses),
      onUnused: (peer) => dialler.onUnused(memberlist.getOrAdd(peer)),
      onObstacle: (failure) => diagnosis.onConnectFailure(failure),
      knownAddresses: () => this.#knownAddresses(),
    }
  }

  #onMessage(data: Uint8Array, from: string): boolean {
    try {
      return this.#runAndFlush(() => this.components.gossip.onMessage(data, from))
    } catch (error) {
      this.#reportFailedInput(from, error)
      return false
    }
  }

  *#onRequest(peer: string, data: Uint8Array): Generator<Uint8Array> {
    const { syncServer, readiness } = this.components
    try {
      yield* this.#runAndFlush(() => syncServer.respond(peer, data, readiness.stageFor(peer)))
    } catch (cause) {
      this.#reportFailedInput(peer, cause)
      // The peer must not take the parts so far for the whole response.
      throw new Error('the request could not be answered', { cause })
    }
  }

  /** libp2p would discard the error of a handler. */
  #reportFailedInput(peer: string, error: unknown): void {
    const { memberlist, telemetry } = this.components
    const label = memberlist.labelOf(peer)
    if (error instanceof UndecodableError) telemetry.onDrop('undecodable', label)
    else telemetry.onBug(`a message from ${label}`, error)
  }

  #onConnect(member: Member, handshakeMs: number | undefined): void {
    const { detector, dialler, gossip, scheduler, telemetry } = this.components
    telemetry.debug(`connected with ${labelOf(member)}`)
    dialler.onConnect(member)
    detector.onConnect(member, handshakeMs)
    scheduler.request('new connection', member.peer)
    // The servers behind a far one have missed this node for long.
    if (member.health.link?.isNear === false) gossip.commitSoon()
  }

  #onDisconnect(member: Member, host: string): void {
    const { detector, dialler, syncClient, drain, telemetry } = this.components
    telemetry.debug(`disconnected from ${labelOf(member)} at ${host}`)
    drain.onDisconnect(member)
    syncClient.onDisconnect(member)
    detector.onDisconnect(member)
    dialler.onDisconnect(member, host)
  }

  #onPingOrAck(member: Member, isAck: boolean, roundTripMs: number | undefined): void {
    const { detector, drain } = this.components
    if (!isAck) return detector.onPing(member)

    drain.onAck(member, roundTripMs ?? 0)
    if (roundTripMs === undefined) detector.onMessage(member)
    else detector.onAck(member, roundTripMs)
  }

  #knownAddresses(): string[] {
    const { memberlist, knownServers } = this.components
    const memberAddresses = memberlist
      .all()
      .flatMap(({ contact, description }) => [
        ...contact.addresses,
        ...(description?.addresses ?? []),
      ])
    return [...this.#peers, ...knownServers.addresses, ...memberAddresses]
  }

  // Events

  /** Runs an input, and then handles all events that follow from it. */
  #runAndFlush<Result>(action: () => Result): Result {
    const result = action()
    this.#events.flush()
    return result
  }

  #handleEvent(event: EngineEvent): void {
    const { network, memberlist, detector, departures, dialler, replica, gossip, scheduler } =
      this.components
    switch (event.type) {
      case 'change':
      case 'entry':
        return this.#reporter.reportState(event)

      case 'status-changed':
        this.#reporter.reportVerdict(event.member)
        replica.updateActiveFeeds()
        if (detector.isAccusedLocally(event.member)) gossip.commitSoon()
        if (event.member.status === 'dead') this.monitor.updateSoon()
        return this.#reporter.reportMember(event.member)

      case 'accused':
        return gossip.commitSoon()

      case 'connection-dead':
        this.components.telemetry.debug(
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
        dialler.scheduleTick()
        return this.#reporter.reportMember(event.member)

      case 'activated':
        dialler.scheduleTick()
        return this.#reporter.reportMember(event.member)

      case 'deactivated':
        // The last lasting values of that feed can have reached only some nodes. They pass them on
        // once it is inactive there too.
        if (gossip.isPublishing) scheduler.requestSoon('member gone')
        return

      case 'lasting-key-unsettled':
        return this.components.localWriter.onUnsettled(event)

      case 'clock-moved':
        return this.components.lasting.checkClocks()

      case 'view-heard':
        return scheduler.onViewDigest(event.member, event.view)

      case 'sync-wanted':
        return scheduler.request(event.trigger, event.peer)

      case 'evidence-wanted':
        return scheduler.request('late heartbeat', event.peer)
    }
  }

  // Maintenance

  /** Maintenance has its own timer, because a node that keeps publishing sends no heartbeats. */
  #tick(): void {
    const {
      settings,
      clock,
      store,
      memberlist,
      diagnosis,
      lasting,
      localWriter,
      scheduler,
      readiness,
    } = this.components
    this.#cancelTick = clock.after(memberlist.heartbeatMs, () => this.#tick())

    this.#sweepMembers()
    this.publishDescription()
    diagnosis.tick()
    this.monitor.update()
    this.#reporter.tick()
    store.retryFailedWrites(this.#identity.incarnation)

    lasting.checkClocks()
    this.#events.run(lasting.pruneTombstones(settings.deletionsMax))
    this.#events.run(localWriter.cleanUp())
    readiness.persist()
    scheduler.tick()
    this.#events.flush()
  }

  #sweepMembers(): void {
    const { departures, knownServers } = this.components
    const forgotten = departures.forgottenPeers()
    const forgottenServers = knownServers.missing().filter(({ peer }) => forgotten.has(peer))
    departures.sweep()
    if (knownServers.update(forgotten)) this.#setSeeds()
    for (const server of forgottenServers) this.#reporter.reportForgotten(server)
  }

  #setSeeds(): void {
    this.components.dialler.setSeeds(this.#peers, this.components.knownServers.addresses)
  }
}

const goodbyeOf = (returnMs: number): Goodbye =>
  returnMs > 0 ? { kind: 'restarts', withinMs: returnMs } : { kind: 'leaves' }

/** The entity ID of a node that was given none, and has none in its store. */
function deriveInitialEntityId({ dataDirectory }: Settings, peer: string): EntityId {
  if (dataDirectory === undefined) return deriveEntityId(peer)
  return deriveEntityId(`${entityIdFromInterfaces() ?? peer} ${resolve(dataDirectory)}`)
}
