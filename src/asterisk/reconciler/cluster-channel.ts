/**
 * One channel of the node, as the bridge uses it. What the node does not publish or subscribe to is
 * empty here, and no error.
 */
import type { Log } from '../../cluster/environment.ts'
import type { Node, SetOptions } from '../../cluster/node.ts'
import type { EntryView } from '../../cluster/views.ts'
import type { BuiltInValues, ChannelRole, ValueOf } from '../../model/channel.ts'
import { LampfieldError } from '../../model/error.ts'

export class ClusterChannel<Name extends keyof BuiltInValues> {
  readonly #node: Node
  readonly #name: Name
  readonly #log: Log
  #roles: readonly ChannelRole[] | undefined

  constructor(node: Node, name: Name, log: Log) {
    this.#node = node
    this.#name = name
    this.#log = log
  }

  get isSubscribed(): boolean {
    return this.#role?.subscribe === true
  }

  /** The cluster state of a key. */
  get(key: string): BuiltInValues[Name] | undefined {
    return this.isSubscribed
      ? (this.#node.get(this.#name, key) as BuiltInValues[Name] | undefined)
      : undefined
  }

  /** What this node publishes for a key. */
  own(key: string): BuiltInValues[Name] | undefined {
    return this.#role?.publish === true
      ? (this.#node.own(this.#name, key) as BuiltInValues[Name] | undefined)
      : undefined
  }

  keys(): Iterable<string> {
    return this.isSubscribed ? this.#node.snapshot(this.#name).keys() : []
  }

  entries(): Iterable<EntryView<BuiltInValues[Name]>> {
    return this.isSubscribed
      ? (this.#node.entries(this.#name) as Iterable<EntryView<BuiltInValues[Name]>>)
      : []
  }

  /** The time of the newest entry of a key. */
  timeOf(key: string): number | undefined {
    const times = this.isSubscribed
      ? this.#node.explain(this.#name, key).entries.map(({ time }) => time)
      : []
    return times.length === 0 ? undefined : Math.max(...times)
  }

  /** Whether a lasting key was unset, and not merely never set. */
  isUnset(key: string): boolean {
    return (
      this.isSubscribed &&
      this.get(key) === undefined &&
      this.#node.explain(this.#name, key).setBy !== undefined
    )
  }

  /**
   * Publishes a value, or withdraws it with undefined. With a time, it replaces no entry of this
   * node if the key has a later one.
   */
  publish(key: string, value: BuiltInValues[Name] | undefined, options: SetOptions = {}): void {
    if (
      options.time !== undefined &&
      this.own(key) !== undefined &&
      options.time < (this.timeOf(key) ?? 0)
    ) {
      return
    }
    const work =
      value === undefined
        ? this.#node.unset(this.#name, key)
        : this.#node.set(this.#name, key, value as ValueOf<Name>, options)
    work.catch((error: unknown) => {
      if (!(error instanceof LampfieldError)) throw error
      // The node itself has alarms for a full cluster and a full disk.
      this.#log.debug(`asterisk: ${error.message}`)
    })
  }

  get #role(): ChannelRole | undefined {
    this.#roles ??= this.#node.channels()
    return this.#roles.find(({ channel }) => channel === this.#name)
  }
}
