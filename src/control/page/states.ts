/** The page's copy of the cluster state, with the last lamps of dead servers. It sends no requests. */
import type { BuiltInName } from '../../model/built-in-channels.ts'
import type { BuiltInValues } from '../../model/channel.ts'
import type { DeviceState } from '../../model/device-state.ts'
import type { ChangeEvent, SnapshotEvent } from '../schemas.ts'

/** The cluster state of a key, and the server with the newest report. */
export interface Known<Value = unknown> {
  readonly value: Value
  readonly by: string | null
  /**
   * Only for a lamp of a dead server: when its state was last known, in milliseconds since 1970.
   */
  readonly lastAt?: number
}

export type Lamps = ReadonlyMap<string, Known>

export class States {
  /** When shared values expire, by key. */
  expiries: Map<string, number | undefined> = new Map()
  /** The cluster state of each channel. */
  readonly #states = new Map<string, Map<string, Known>>()
  #lastKnown: ReadonlyMap<string, Lamps> = new Map()
  /**
   * Lamps that have lost their state. They stay in place until the next poll has shown whether their
   * server died, since the events of its lamps can arrive before that of its status.
   */
  readonly #withdrawn = new Map<string, Known>()
  /** Sorted keys of each channel, until one appears or disappears. */
  readonly #sortedKeys = new Map<string, readonly string[]>()

  stateOf<Name extends BuiltInName>(
    channel: Name,
  ): ReadonlyMap<string, Known<BuiltInValues[Name]>> {
    return (this.#states.get(channel) ?? new Map()) as Map<string, Known<BuiltInValues[Name]>>
  }

  /** The keys of a channel in order, with their states. */
  sorted<Name extends BuiltInName>(
    channel: Name,
  ): (Known<BuiltInValues[Name]> & { readonly key: string })[] {
    const state = this.stateOf(channel)
    return this.#sortKeys(channel, [state]).map((key) => ({ key, ...state.get(key)! }))
  }

  get devices(): ReadonlyMap<string, Known<DeviceState>> {
    return this.stateOf('device_state')
  }

  /** What the lamp of a device shows. */
  lamp(device: string): Known | undefined {
    return (
      this.devices.get(device) ?? this.#pastLamps.find((lamps) => lamps.has(device))?.get(device)
    )
  }

  /** Names of all lamps in order, with those of dead servers. */
  get sortedDevices(): readonly string[] {
    return this.#sortKeys('device_state', [this.devices, ...this.#pastLamps])
  }

  /** The devices of each dead server by its peer ID, as they were when it died. */
  get lastKnown(): ReadonlyMap<string, Lamps> {
    return this.#lastKnown
  }

  get withdrawn(): Lamps {
    return new Map(this.#withdrawn)
  }

  /** A poll has shown which servers are dead. `withdrawn` is from its beginning. */
  takePoll(lastKnown: ReadonlyMap<string, Lamps>, withdrawn: Lamps): void {
    const isSame = [...lastKnown.keys()].join() === [...this.#lastKnown.keys()].join()
    if (isSame && withdrawn.size === 0) return

    this.#lastKnown = lastKnown
    for (const [device, known] of withdrawn) {
      if (this.#withdrawn.get(device) === known) this.#withdrawn.delete(device)
    }
    this.#sortedKeys.delete('device_state')
  }

  takeSnapshot(channel: string, values: SnapshotEvent['values']): void {
    this.#states.set(channel, new Map(values.map(({ key, value, by }) => [key, { value, by }])))
    this.#sortedKeys.delete(channel)
  }

  takeChange({ channel, key, after, by }: ChangeEvent): void {
    const state = this.#states.get(channel)
    if (state === undefined) return

    const before = state.get(key)
    if (after === null) state.delete(key)
    else state.set(key, { value: after, by })

    if (after === null || before === undefined) this.#sortedKeys.delete(channel)
    if (channel === 'shared_db') this.expiries.delete(key)
    if (channel === 'device_state' && after === null && before !== undefined) {
      this.#withdrawn.set(key, { ...before, lastAt: Date.now() })
    }
  }

  get #pastLamps(): readonly Lamps[] {
    return [...this.#lastKnown.values(), this.#withdrawn]
  }

  #sortKeys(channel: string, states: readonly Lamps[]): readonly string[] {
    const known = this.#sortedKeys.get(channel)
    if (known !== undefined) return known

    const unsorted = [...new Set(states.flatMap((state) => [...state.keys()]))]
    const keys = channel === 'device_state' ? inNumericOrder(unsorted) : unsorted.sort()
    this.#sortedKeys.set(channel, keys)
    return keys
  }
}

/** Puts 999 before 1000. `Intl.Collator` would be too slow for 20,000 lamps. */
function inNumericOrder(names: readonly string[]): string[] {
  const padded = (name: string): string =>
    name.replaceAll(/\d+/g, (digits) => digits.padStart(16, '0'))
  return names
    .map((name) => ({ name, order: `${padded(name)} ${name}` }))
    .sort((a, b) => (a.order < b.order ? -1 : 1))
    .map(({ name }) => name)
}
