/**
 * The web UI's in-memory copy of the cluster's device states, mailboxes and shared values, plus the
 * last known device states of absent servers. The store sends no requests itself: connection.ts fills
 * it.
 */
import type { BuiltInChannelName } from '../../../pbx/states/built-in-channels.ts'
import type { BuiltInValues } from '../../../pbx/states/channels.ts'
import { isPhone } from '../../../pbx/states/device-name.ts'
import type { DeviceState } from '../../../pbx/states/device-state.ts'
import type { ChangeEvent, OwnerEvent, SnapshotEvent } from '../../api/schemas.ts'

/**
 * The cluster state of a key. `by` is the entity ID of the server whose report decides the value.
 */
export interface KeyState<Value = unknown> {
  readonly value: Value
  readonly by: string | null
  /**
   * When the device's state was last known, in milliseconds since the epoch. Set only if the device
   * has no current state, so that `value` is its last known state.
   */
  readonly lastKnownAt?: number
}

export type LampStates = ReadonlyMap<string, KeyState>

/** A lamp whose state has been removed. */
export interface RemovedLamp extends KeyState {
  /** When the web UI learned of the removal, which is much later if its tab was hidden. */
  readonly noticedAt: number
}

export type RemovedLamps = ReadonlyMap<string, RemovedLamp>

export class StateStore {
  /**
   * Whether a device matches `latest`. Its state does not depend on any server, so it has no last
   * known state.
   */
  isSharedSwitch: (device: string) => boolean = () => false
  /** Expiry times of shared values by key, in milliseconds since the epoch. */
  expiries: Map<string, number | undefined> = new Map()
  /** Increases whenever the shared values change, so that results derived from them can be cached. */
  valuesRevision = 0
  readonly #statesByChannel = new Map<string, Map<string, KeyState>>()
  #lastKnownByPeer: ReadonlyMap<string, LampStates> = new Map()
  /**
   * Devices whose state was just removed. If the cause is a server's death, their lamps should turn
   * grey rather than vanish, but the removals can arrive before the news of the death. These
   * devices therefore stay visible until a later poll shows that their server is running.
   */
  readonly #recentlyRemovedLamps = new Map<string, RemovedLamp>()
  /**
   * Cache of the sorted keys of each channel. A channel's list is invalidated when a key is added
   * or removed.
   */
  readonly #sortedKeys = new Map<string, readonly string[]>()

  stateOf<Name extends BuiltInChannelName>(
    channel: Name,
  ): ReadonlyMap<string, KeyState<BuiltInValues[Name]>> {
    return (this.#statesByChannel.get(channel) ?? new Map()) as Map<
      string,
      KeyState<BuiltInValues[Name]>
    >
  }

  hasLoaded(channel: BuiltInChannelName): boolean {
    return this.#statesByChannel.has(channel)
  }

  /** Returns the keys and values of a channel, sorted by key. */
  sortedEntries<Name extends BuiltInChannelName>(
    channel: Name,
  ): (KeyState<BuiltInValues[Name]> & { readonly key: string })[] {
    const state = this.stateOf(channel)
    return this.#getSortedKeys(channel, [state]).map((key) => {
      const { value, by } = state.get(key)!
      return { key, value, by }
    })
  }

  get devices(): ReadonlyMap<string, KeyState<DeviceState>> {
    return this.stateOf('device_state')
  }

  /**
   * Returns the state to show on a device's lamp: its current state, or else its last known state
   * if its server is dead or the state was only just removed.
   */
  lampStateOf(device: string): KeyState | undefined {
    return (
      this.devices.get(device) ??
      this.#lastKnownLamps.find((lamps) => lamps.has(device))?.get(device)
    )
  }

  /**
   * The sorted names of all devices that have a lamp, including devices that only a dead server
   * reported.
   */
  get sortedDevices(): readonly string[] {
    return this.#getSortedKeys('device_state', [this.devices, ...this.#lastKnownLamps])
  }

  /** For each server that is dead or has left, by peer ID, the device states that it last reported. */
  get lastKnown(): ReadonlyMap<string, LampStates> {
    return this.#lastKnownByPeer
  }

  /** The entity IDs of the servers whose last known states are shown. */
  get lastKnownEntities(): ReadonlySet<string | null> {
    const entities = new Set<string | null>()
    for (const lamps of this.#lastKnownLamps) for (const { by } of lamps.values()) entities.add(by)
    return entities
  }

  get recentlyRemovedLamps(): RemovedLamps {
    return new Map(this.#recentlyRemovedLamps)
  }

  /**
   * Updates the grey lamps, which show last known device states, after the member list has been
   * polled. `lastKnown` holds the device states of each dead server. `recentlyRemovedLamps` holds
   * devices whose state was removed before the poll began. Those devices now disappear, unless a
   * dead server reported them.
   */
  updateLastKnownLamps(
    lastKnown: ReadonlyMap<string, LampStates>,
    recentlyRemovedLamps: RemovedLamps,
  ): void {
    const hasSameOutages =
      lastKnown.size === this.#lastKnownByPeer.size &&
      [...lastKnown].every(([peer, lamps]) => this.lastKnown.get(peer) === lamps)
    if (hasSameOutages && recentlyRemovedLamps.size === 0) return

    this.#lastKnownByPeer = lastKnown
    for (const [device, lampState] of recentlyRemovedLamps) {
      if (this.#recentlyRemovedLamps.get(device) === lampState) {
        this.#recentlyRemovedLamps.delete(device)
      }
    }
    this.#sortedKeys.delete('device_state')
  }

  /** `lastKnownAt` is the time until which the states that the snapshot replaces were current. */
  applySnapshot(channel: string, values: SnapshotEvent['values'], lastKnownAt = Date.now()): void {
    const state = new Map(values.map(({ key, value, by }) => [key, { value, by }]))
    if (channel === 'device_state') {
      for (const [device, lampState] of this.devices) {
        if (!state.has(device)) this.#recordRemoval(device, lampState, lastKnownAt)
      }
    }
    this.#statesByChannel.set(channel, state)
    this.#sortedKeys.delete(channel)
    if (channel === 'shared_db') this.valuesRevision += 1
  }

  applyChange({ channel, key, after, owner, timestamp }: ChangeEvent): void {
    const state = this.#statesByChannel.get(channel)
    if (state === undefined) return

    const before = state.get(key)
    if (after === null) state.delete(key)
    else state.set(key, { value: after, by: owner })

    if (after === null || before === undefined) this.#sortedKeys.delete(channel)
    if (channel === 'shared_db') {
      this.expiries.delete(key)
      this.valuesRevision += 1
    }
    if (channel !== 'device_state') return
    if (after !== null) this.#recentlyRemovedLamps.delete(key)
    else if (before !== undefined) this.#recordRemoval(key, before, Date.parse(timestamp))
  }

  applyOwner({ channel, key, owner }: OwnerEvent): void {
    const state = this.#statesByChannel.get(channel)
    const keyState = state?.get(key)
    if (keyState !== undefined) state!.set(key, { ...keyState, by: owner })
    if (channel === 'shared_db') this.valuesRevision += 1
  }

  #recordRemoval(device: string, lampState: KeyState, lastKnownAt: number): void {
    if (this.isSharedSwitch(device)) return
    this.#recentlyRemovedLamps.set(device, { ...lampState, lastKnownAt, noticedAt: Date.now() })
  }

  get #lastKnownLamps(): readonly LampStates[] {
    return [...this.#lastKnownByPeer.values(), this.#recentlyRemovedLamps]
  }

  #getSortedKeys(channel: string, states: readonly LampStates[]): readonly string[] {
    const cachedKeys = this.#sortedKeys.get(channel)
    if (cachedKeys !== undefined) return cachedKeys

    const unsorted = [...new Set(states.flatMap((state) => [...state.keys()]))]
    const keys = channel === 'device_state' ? sortDevices(unsorted) : unsorted.sort()
    this.#sortedKeys.set(channel, keys)
    return keys
  }
}

/**
 * Sorts phones before other devices, and then in natural order, so that 999 comes before 1000.
 * `Intl.Collator` would be too slow for 20,000 lamps.
 */
function sortDevices(names: readonly string[]): string[] {
  const padNumbers = (name: string): string =>
    name.replaceAll(/\d+/g, (digits) => digits.padStart(16, '0'))
  return names
    .map((name) => ({ name, order: `${isPhone(name) ? 0 : 1}${padNumbers(name)} ${name}` }))
    .sort((a, b) => (a.order < b.order ? -1 : 1))
    .map(({ name }) => name)
}
