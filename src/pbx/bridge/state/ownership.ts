/**
 * Tracks who controls this server's state of each device: Asterisk, a program that sets the state
 * through the node, or the cluster as a whole.
 */
import type { DeviceState } from '../../states/device-state.ts'
import type { DeviceSlot } from '../storage/sent-states.ts'
import { noState, type DeviceContext } from './device-context.ts'

/**
 * Who controls this server's state of a device.
 *
 * - `asterisk`: the node publishes a copy of Asterisk's state, for as long as Asterisk has one.
 * - `program`: a program has set or unset the state through the node, and Asterisk must follow.
 * - `cluster`: the device is a switch, so Asterisk must follow the newest write of any server.
 *
 * Between Asterisk and a program, whichever changed the state last owns the device.
 */
export type DeviceOwner = 'asterisk' | 'program' | 'cluster'

export class DeviceOwnership {
  readonly #copiedStates = new Map<string, DeviceState>()

  constructor(private readonly context: DeviceContext) {}

  /** The device states that this node publishes as copies of Asterisk's, by device. */
  get copiedStates(): ReadonlyMap<string, DeviceState> {
    return this.#copiedStates
  }

  ownerOf(device: string): DeviceOwner {
    const { cluster, filter, sentStates } = this.context
    if (filter.isSharedSwitch(device)) return 'cluster'

    const isSetByProgram = !this.#copiedStates.has(device) && cluster.ownValue(device) !== undefined
    return isSetByProgram || sentStates.has(this.#slotOf(device)) ? 'program' : 'asterisk'
  }

  /**
   * Publishes a device state from Asterisk to the cluster, or removes this node's entry if the
   * state is `noState`. The entry is not persisted, because Asterisk reports its states again after
   * a restart.
   */
  copyToCluster(device: string, state: DeviceState): void {
    const { cluster } = this.context
    const value = state === noState ? undefined : state
    if (this.#copiedStates.get(device) === value && cluster.ownValue(device) === value) return

    if (value === undefined) this.#copiedStates.delete(device)
    else this.#copiedStates.set(device, value)
    cluster.publish(device, value, { kept: false })
  }

  /**
   * Handles a change to the state that this node publishes for a device. If that state was a copy
   * of Asterisk's and no longer matches, a program has overwritten it, and the program now controls
   * the device.
   */
  onOwnEntry(device: string): void {
    const { cluster, filter } = this.context
    const copiedState = this.#copiedStates.get(device)
    if (copiedState === undefined || copiedState === cluster.ownValue(device)) return

    this.#copiedStates.delete(device)
    if (filter.allowsOutbound(device)) this.markProgramOwned(device)
  }

  /**
   * Records that a program, rather than Asterisk, controls a device's state. The record remains
   * after the program unsets the state, so that the node knows to clear the state in Asterisk too.
   */
  markProgramOwned(device: string): void {
    this.context.sentStates.add(this.#slotOf(device))
  }

  unmarkProgramOwned(device: string): void {
    this.context.sentStates.delete(this.#slotOf(device))
  }

  programOwnedDevices(): string[] {
    const { node, sentStates } = this.context
    return sentStates.list().flatMap(({ entity, device }) => (entity === node.entity ? device : []))
  }

  #slotOf(device: string): DeviceSlot {
    return { entity: this.context.node.entity, device }
  }
}
