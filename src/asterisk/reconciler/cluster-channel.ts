/**
 * One channel of the node: the source of desired values, and the target of changes. A channel that
 * the node does not publish or subscribe to reads as empty.
 */
import type { Log } from '../../cluster/environment.ts'
import type { Node, SetOptions } from '../../cluster/node.ts'
import type { EntryView } from '../../cluster/views.ts'
import type { BuiltInValues, ChannelRole, ValueOf } from '../../model/channel.ts'
import type { EntityId } from '../../model/entity-id.ts'
import { LampfieldError } from '../../model/error.ts'

export interface ChannelWatcher<Value> {
  /** The entry of one server has changed. Without a value, it was withdrawn. */
  onEntry(key: string, entity: EntityId, value: Value | undefined): void
  /** The cluster state of a key has changed. */
  onChange(key: string, before: Value | undefined): void
}

export class ClusterChannel<Name extends keyof BuiltInValues, Value = BuiltInValues[Name]> {
  /** Whether the node has had time to find the other servers, so that no entry is missing. */
  hasJoined = false
  readonly #abortController = new AbortController()
  #roles: readonly ChannelRole[] | undefined

  constructor(
    private readonly node: Node,
    private readonly name: Name,
    private readonly log: Log,
  ) {}

  get isClosed(): boolean {
    return this.#abortController.signal.aborted
  }

  /** Calls the watcher until the channel is closed. */
  watch(watcher: ChannelWatcher<Value>): void {
    const { signal } = this.#abortController
    this.node.addEventListener(
      'entry',
      ({ detail: { channel, key, entity, value } }) => {
        if (channel === this.name) watcher.onEntry(key, entity, value as Value | undefined)
      },
      { signal },
    )
    this.node.addEventListener(
      'change',
      ({ detail: { channel, key, before } }) => {
        if (channel === this.name) watcher.onChange(key, before as Value | undefined)
      },
      { signal },
    )
  }

  close(): void {
    this.#abortController.abort()
  }

  /** The cluster state of a key. */
  get(key: string): Value | undefined {
    if (!this.#hasRole('subscribe')) return undefined
    return this.node.get(this.name, key) as Value | undefined
  }

  /** What this node publishes for a key. */
  ownValue(key: string): Value | undefined {
    if (!this.#hasRole('publish')) return undefined
    return this.node.own(this.name, key) as Value | undefined
  }

  keys(): Iterable<string> {
    if (!this.#hasRole('subscribe')) return []
    return this.node.snapshot(this.name).keys()
  }

  entries(): Iterable<EntryView<Value>> {
    if (!this.#hasRole('subscribe')) return []
    return this.node.entries(this.name) as Iterable<EntryView<Value>>
  }

  /** The time of the newest entry of a key. */
  newestTimeOf(key: string): number | undefined {
    if (!this.#hasRole('subscribe')) return undefined
    const times = this.node.explain(this.name, key).entries.map(({ time }) => time)
    return times.length === 0 ? undefined : Math.max(...times)
  }

  /** The time of the value or the tombstone that decides a lasting key. */
  timeOfWinner(key: string): number | undefined {
    return this.#hasRole('subscribe') ? this.node.timeOfWinner(this.name, key) : undefined
  }

  /** Whether a lasting key was unset, and not merely never set. */
  hasTombstone(key: string): boolean {
    if (!this.#hasRole('subscribe') || this.get(key) !== undefined) return false
    return this.node.explain(this.name, key).setBy !== undefined
  }

  /**
   * Publishes a value, or withdraws it with undefined. A backdated value does not replace the entry
   * of this node if the key has a later one.
   */
  publish(key: string, value: Value | undefined, options: SetOptions = {}): void {
    if (options.time !== undefined && this.#isOutdated(key, options.time)) return

    const write =
      value === undefined
        ? this.node.cleanUp(this.name, key)
        : this.node.set(this.name, key, value as ValueOf<Name>, options)
    write.catch((error: unknown) => {
      if (!(error instanceof LampfieldError)) throw error
      // The node itself has alarms for a full cluster and a full disk.
      this.log.debug(`asterisk: cannot publish ${key}: ${error.message}`)
    })
  }

  #isOutdated(key: string, time: number): boolean {
    return this.ownValue(key) !== undefined && time < (this.newestTimeOf(key) ?? 0)
  }

  #hasRole(role: 'publish' | 'subscribe'): boolean {
    this.#roles ??= this.node.channels()
    return this.#roles.some((channelRole) => channelRole.channel === this.name && channelRole[role])
  }
}
