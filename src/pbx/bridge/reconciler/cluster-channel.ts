/**
 * Gives the bridge access to one channel. The bridge uses it to read the cluster's values and to
 * publish Asterisk's changes. If the node is not configured to subscribe or publish to that
 * channel, the affected reads return nothing instead of throwing.
 */
import type { Log } from '../../../engine/basics/log.ts'
import type { SetOptions } from '../../../engine/node/node-arguments.ts'
import type { Node } from '../../../engine/node/node.ts'
import type { EntryView } from '../../../engine/model/views.ts'
import type { ChannelRole, ValueOf } from '../../../engine/model/channel.ts'
import type { BuiltInValues } from '../../states/channels.ts'
import type { EntityId } from '../../../engine/model/entity-id.ts'
import { LampfieldError } from '../../../engine/model/error.ts'
import { seedTime } from './action.ts'
import type { Spare } from './spare.ts'

export interface ChannelWatcher<Value> {
  /**
   * Called when one server's entry for a key changes. `value` is undefined if the entry was
   * removed.
   */
  onEntry(key: string, entity: EntityId, value: Value | undefined): void
  /** Called when the cluster state of a key changes. */
  onChange(key: string, before: Value | undefined): void
}

/** Subjects the writes of lasting values to the rules of a warm spare. */
interface SpareGate {
  readonly spare: Spare
  /** Returns whether a key is lasting. By default, all keys of the channel are. */
  readonly isLasting?: (key: string) => boolean
}

export class ClusterChannel<Name extends keyof BuiltInValues, Value = BuiltInValues[Name]> {
  /** Whether the node has joined. Until then, the entries of other servers may be missing. */
  hasJoined = false
  readonly #abortController = new AbortController()
  #roles: readonly ChannelRole[] | undefined

  constructor(
    private readonly node: Node,
    private readonly name: Name,
    private readonly log: Log,
    private readonly gate?: SpareGate,
  ) {}

  get isClosed(): boolean {
    return this.#abortController.signal.aborted
  }

  /** Forwards changes in this channel to `watcher` until `close` is called. */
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

  /** Returns the cluster state of a key. */
  get(key: string): Value | undefined {
    if (!this.#hasRole('subscribe')) return undefined
    return this.node.get(this.name, key) as Value | undefined
  }

  /** Returns the value that this node publishes for a key. */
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

  entriesOf(key: string): readonly EntryView<Value>[] {
    if (!this.#hasRole('subscribe')) return []
    return this.node.explain(this.name, key).entries as readonly EntryView<Value>[]
  }

  /** Returns the timestamp of the newest entry that any server has for a key. */
  newestTimeOf(key: string): number | undefined {
    const times = this.entriesOf(key).map(({ time }) => time)
    return times.length === 0 ? undefined : Math.max(...times)
  }

  /** Returns the timestamp of the version that determines a lasting key's current value. */
  timeOfWinner(key: string): number | undefined {
    return this.#hasRole('subscribe') ? this.node.internals.timeOfWinner(this.name, key) : undefined
  }

  hasTombstone(key: string): boolean {
    if (!this.#hasRole('subscribe') || this.get(key) !== undefined) return false
    return this.node.explain(this.name, key).setBy !== undefined
  }

  /** If `forget` has deleted a key, returns whether it forgot this server or another one. */
  forgottenAuthorOf(key: string): 'self' | 'other' | undefined {
    return this.#hasRole('publish')
      ? this.node.internals.forgottenAuthorOf(this.name, key)
      : undefined
  }

  /**
   * Publishes a value, or removes this node's entry if `value` is undefined. A write can be
   * backdated with `options.time`. A backdated write is skipped if this node already has an entry
   * for the key and any server's entry is newer than the write. For a mailbox, only this node's own
   * entry counts, because a spare relies on that entry being current even while it does not win.
   */
  publish(key: string, value: Value | undefined, options: SetOptions = {}): void {
    const { spare, isLasting } = this.gate ?? {}
    if (spare === undefined || isLasting?.(key) === false) return this.#write(key, value, options)

    // An initial value has its own ID, so that it does not replace a change that is being held.
    const isSeed = options.time === seedTime
    spare.admit(`${this.name} ${isSeed ? 'seed' : 'change'} ${key}`, () => {
      // The initial value of a copy could win the tie against that of the main server.
      const isRedundant = isSeed && spare.isConfigured && this.get(key) !== undefined
      if (!isRedundant) this.#write(key, value, options)
    })
  }

  /** Whether this node's own entry determines a lasting key's current value. */
  isOwnEntryWinning(key: string): boolean {
    if (this.ownValue(key) === undefined || this.get(key) === undefined) return false
    return this.node.explain(this.name, key).setBy === this.node.entity
  }

  /**
   * Replaces the winning value of a lasting key, even on a passive spare. The write is dated just
   * after that value, so that it cannot override a later change.
   */
  amend(key: string, value: Value): void {
    this.#write(key, value, { time: (this.timeOfWinner(key) ?? 0) + 1 })
  }

  #write(key: string, value: Value | undefined, options: SetOptions): void {
    if (options.time !== undefined && this.#isBackdatedWriteObsolete(key, options.time)) return

    const write =
      value === undefined
        ? this.node.internals.cleanUp(this.name, key)
        : this.node.set(this.name, key, value as ValueOf<Name>, options)
    write.catch((error: unknown) => {
      if (!(error instanceof LampfieldError)) throw error
      // A debug line is enough for a failed write, because the node raises its own alarm for the
      // likely causes: a full disk, or too many entries in the cluster.
      this.log.debug(`asterisk: cannot publish ${key}: ${error.message}`)
    })
  }

  #isBackdatedWriteObsolete(key: string, time: number): boolean {
    const rivals = this.entriesOf(key).filter(
      ({ entity }) => this.name !== 'mwi' || entity === this.node.entity,
    )
    return this.ownValue(key) !== undefined && rivals.some((entry) => time < entry.time)
  }

  #hasRole(role: 'publish' | 'subscribe'): boolean {
    this.#roles ??= this.node.channels()
    return this.#roles.some((channelRole) => channelRole.channel === this.name && channelRole[role])
  }
}
