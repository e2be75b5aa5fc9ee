/**
 * `Node.internals`: what the bridge, the daemon and the tests may ask of a node beyond its public
 * interface. The published declarations leave it out, so it can change in any release.
 */
import { Telemetry } from '../basics/telemetry.ts'
import { lastWriteOf, ownerOf, serverNameOf, type LastWrite } from '../inspection/entries.ts'
import { isCaughtUpWithAll } from '../inspection/members.ts'
import type { LongStall } from '../membership/liveness/failure-detector.ts'
import { adoptedRuleOf } from '../model/adopted-rule.ts'
import { isLasting, type ChannelReference } from '../model/channel.ts'
import type { ClusterState } from '../model/cluster-state.ts'
import { forgettingWriterOf } from '../model/crdt/version.ts'
import type { EntityId } from '../model/entity-id.ts'
import { isUncombined } from '../model/reader-channel.ts'
import type { CheckReport } from '../model/views.ts'
import type { Settings } from '../options.ts'
import type { Engine } from '../runtime/engine.ts'
import type { Lifecycle } from '../runtime/lifecycle.ts'
import type { Monitor, MonitorPlugins } from '../runtime/monitor.ts'
import type { Readiness } from '../runtime/joining/readiness.ts'

interface InternalsDependencies {
  readonly settings: Pick<Settings, 'log' | 'clock' | 'channels'>
  readonly lifecycle: Lifecycle
  readonly monitorPlugins: MonitorPlugins
  requireSubscribedState(channel: string): ClusterState
  cleanUp(reference: ChannelReference, key: string): Promise<boolean>
}

export class NodeInternals {
  readonly #deps: InternalsDependencies

  constructor(deps: InternalsDependencies) {
    this.#deps = deps
  }

  /** The rules and kinds of condition that a program adds to those of the engine. */
  get monitorPlugins(): MonitorPlugins {
    return this.#deps.monitorPlugins
  }

  /** The monitor that tracks the node's conditions. */
  get monitor(): Pick<Monitor, 'conditions' | 'isRaised' | 'updateSoon'> {
    return this.#engine.monitor
  }

  /**
   * The progress of the node's initial sync. `waitingFor` is what still prevents the node from
   * joining the cluster. `isReadable` is whether reads can already be served, if only from the
   * state restored from disk.
   */
  get readiness(): Pick<Readiness, 'waitingFor' | 'isReadable' | 'completeness' | 'lack'> {
    return this.#engine.inspected.readiness
  }

  /** Whether `leader` can count all live members, because no sync with one is due. */
  get isCaughtUp(): boolean {
    return isCaughtUpWithAll(this.#engine.inspected)
  }

  get longStalls(): readonly LongStall[] {
    return this.#engine.inspected.detector.longStalls
  }

  /** Like `Node.check`, but names the servers that have not answered within `timeoutMs`. */
  async checkWithin(timeoutMs: number): Promise<CheckReport> {
    return (await this.#engine.check(undefined, timeoutMs)).report
  }

  /**
   * The node's components, for tests that check invariants. Undefined unless the node is running
   * and has no pending work.
   */
  get idleComponents(): Engine['idleComponents'] {
    return this.#deps.lifecycle.status === 'running' ? this.#engine.idleComponents : undefined
  }

  /**
   * Removes the node's value for a key, like `unset`. The two differ only for a lasting key for
   * which the node knows no value: `unset` still writes a tombstone, whereas `cleanUp` does nothing.
   */
  cleanUp(reference: ChannelReference, key: string): Promise<boolean> {
    return this.#deps.cleanUp(reference, key)
  }

  /** `Telemetry.runInBackground` for the code around a node, such as the bridge. */
  runInBackground(action: string, task: Promise<unknown>): void {
    task.catch((error: unknown) => this.reportBug(action, error))
  }

  /** Logs an internal error, and counts it if the node is running. */
  reportBug(action: string, error: unknown): void {
    const { settings, lifecycle } = this.#deps
    const telemetry =
      lifecycle.engine?.inspected.telemetry ?? new Telemetry(settings.log, settings.clock)
    telemetry.onBug(action, error)
  }

  /** If `forget` has deleted a lasting key, returns whether it forgot this server. */
  forgottenAuthorOf(channel: string, key: string): 'self' | 'other' | undefined {
    const writer = this.#engine.inspected.lasting.winnerOf(channel, key)?.writer
    if (writer === forgettingWriterOf(this.#engine.entity)) return 'self'
    return writer?.startsWith(forgettingWriterOf('')) === true ? 'other' : undefined
  }

  /** Returns the description of a channel's rule, or undefined if the node lacks the channel. */
  ruleOf(channel: string): string | undefined {
    const configured = this.#deps.settings.channels.get(channel)
    return configured && (adoptedRuleOf(configured.channel)?.current ?? configured).rule
  }

  /** Whether a key has only entries here, because only the application has its reducer. */
  isUncombined(channel: string, key: string): boolean {
    const configured = this.#deps.settings.channels.get(channel)
    return configured !== undefined && isUncombined(configured.channel, key)
  }

  isLasting(channel: string, key: string): boolean {
    return isLasting(this.#deps.requireSubscribedState(channel).channel, key)
  }

  /** Returns the server whose entry decides that a key has this value, if there is one. */
  ownerOf(channel: string, key: string, value: unknown): EntityId | undefined {
    return ownerOf(this.#engine.inspected, this.#deps.requireSubscribedState(channel), key, value)
  }

  /** Returns who wrote the newest version of a lasting key and when, and whether it has expired. */
  lastWriteOf(channel: string, key: string): LastWrite | undefined {
    return lastWriteOf(this.#engine.inspected, channel, key)
  }

  /** Returns the timestamp of the newest version of a lasting key. */
  timeOfWinner(channel: string, key: string): number | undefined {
    return this.#engine.inspected.lasting.winnerOf(channel, key)?.time
  }

  /** Returns the name of a server that the node knows or has forgotten, or else its ID. */
  nameOf(entity: EntityId): string {
    return serverNameOf(this.#engine.inspected, entity)
  }

  /** Returns the names of known servers that have been down for too long to be in `members()`. */
  missingServers(): string[] {
    return this.#engine.inspected.knownServers.missingServers().map(({ name }) => name)
  }

  /** Returns the known servers that were stopped on purpose, even before the node started. */
  departedServers(): { entity: EntityId; name: string }[] {
    const { knownServers } = this.#engine.inspected
    return knownServers.departedServers().map(({ entity, name }) => ({ entity, name }))
  }

  get #engine(): Engine {
    return this.#deps.lifecycle.runningEngine
  }
}
