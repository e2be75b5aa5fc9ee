/** The page's copy of the cluster state, with the last lamps of dead servers. It sends no requests. */
import type { BuiltInChannelName } from '../model/built-in-channels.ts'
import type { BuiltInValues } from '../model/channel.ts'
import type { DeviceState } from '../model/device-state.ts'
import type { ChangeEvent, SnapshotEvent } from '../api/schemas.ts'

/** The cluster state of a key, and the server with the newest report. */
export interface KeyState<Value = unknown> {
  readonly value: Value
  readonly by: string | null
  /**
   * Only for a lamp of a dead server: when its state was last known, in milliseconds since 1970.
   */
  readonly lastKnownAt?: number
}

export type LampStates = ReadonlyMap<string, KeyState>

export class StateStore {
  /** When shared values expire, by key. */
  expiries: Map<string, number | undefined> = new Map()
  /** The cluster state of each channel. */
  readonly #statesByChannel = new Map<string, Map<string, KeyState>>()
  #lastKnownByPeer: ReadonlyMap<string, LampStates> = new Map()
  /**
   * Lamps that have lost their state. They stay in place until the next poll has shown whether their
   * server died, since the events of its lamps can arrive before that of its status.
   */
  readonly #withdrawn = new Map<string, KeyState>()
  /** Sorted keys of each channel, until one appears or disappears. */
  readonly #sortedKeys = new Map<string, readonly string[]>()

  stateOf<Name extends BuiltInChannelName>(
    channel: Name,
  ): ReadonlyMap<string, KeyState<BuiltInValues[Name]>> {
    return (this.#statesByChannel.get(channel) ?? new Map()) as Map<
      string,
      KeyState<BuiltInValues[Name]>
    >
  }

  /** The keys of a channel in order, with their states. */
  sortedEntries<Name extends BuiltInChannelName>(
    channel: Name,
  ): (KeyState<BuiltInValues[Name]> & { readonly key: string })[] {
    const state = this.stateOf(channel)
    return this.#getSortedKeys(channel, [state]).map((key) => ({ key, ...state.get(key)! }))
  }

  get devices(): ReadonlyMap<string, KeyState<DeviceState>> {
    return this.stateOf('device_state')
  }

  /** What the lamp of a device shows. */
  lampStateOf(device: string): KeyState | undefined {
    return (
      this.devices.get(device) ??
      this.#lastKnownLamps.find((lamps) => lamps.has(device))?.get(device)
    )
  }

  /** Names of all lamps in order, with those of dead servers. */
  get sortedDevices(): readonly string[] {
    return this.#getSortedKeys('device_state', [this.devices, ...this.#lastKnownLamps])
  }

  /** The devices of each dead server by its peer ID, as they were when it died. */
  get lastKnown(): ReadonlyMap<string, LampStates> {
    return this.#lastKnownByPeer
  }

  get withdrawn(): LampStates {
    return new Map(this.#withdrawn)
  }

  /** A poll has shown which servers are dead. `withdrawn` is from its beginning. */
  applyPoll(lastKnown: ReadonlyMap<string, LampStates>, withdrawn: LampStates): void {
    const hasSameDeadServers =
      [...lastKnown.keys()].join() === [...this.#lastKnownByPeer.keys()].join()
    if (hasSameDeadServers && withdrawn.size === 0) return

    this.#lastKnownByPeer = lastKnown
    for (const [device, lampState] of withdrawn) {
      if (this.#withdrawn.get(device) === lampState) this.#withdrawn.delete(device)
    }
    this.#sortedKeys.delete('device_state')
  }

  applySnapshot(channel: string, values: SnapshotEvent['values']): void {
    this.#statesByChannel.set(
      channel,
      new Map(values.map(({ key, value, by }) => [key, { value, by }])),
    )
    this.#sortedKeys.delete(channel)
  }

  applyChange({ channel, key, after, by }: ChangeEvent): void {
    const state = this.#statesByChannel.get(channel)
    if (state === undefined) return

    const before = state.get(key)
    if (after === null) state.delete(key)
    else state.set(key, { value: after, by })

    if (after === null || before === undefined) this.#sortedKeys.delete(channel)
    if (channel === 'shared_db') this.expiries.delete(key)
    if (channel === 'device_state' && after === null && before !== undefined) {
      this.#withdrawn.set(key, { ...before, lastKnownAt: Date.now() })
    }
  }

  get #lastKnownLamps(): readonly LampStates[] {
    return [...this.#lastKnownByPeer.values(), this.#withdrawn]
  }

  #getSortedKeys(channel: string, states: readonly LampStates[]): readonly string[] {
    const cachedKeys = this.#sortedKeys.get(channel)
    if (cachedKeys !== undefined) return cachedKeys

    const unsorted = [...new Set(states.flatMap((state) => [...state.keys()]))]
    const keys = channel === 'device_state' ? sortNumerically(unsorted) : unsorted.sort()
    this.#sortedKeys.set(channel, keys)
    return keys
  }
}

/** Puts 999 before 1000. `Intl.Collator` would be too slow for 20,000 lamps. */
function sortNumerically(names: readonly string[]): string[] {
  const padNumbers = (name: string): string =>
    name.replaceAll(/\d+/g, (digits) => digits.padStart(16, '0'))
  return names
    .map((name) => ({ name, order: `${padNumbers(name)} ${name}` }))
    .sort((a, b) => (a.order < b.order ? -1 : 1))
    .map(({ name }) => name)
}
