/** Who decides the state that this server has for a device. */
import type { DeviceState } from '../../model/device-state.ts'
import type { DeviceSlot } from '../storage/sent-states.ts'
import { noState, type DeviceContext } from './device-context.ts'

/**
 * - `asterisk`: the entry of this node copies the state of Asterisk, and ends with it.
 * - `program`: a program has set or unset the entry of this node, and Asterisk must follow.
 * - `cluster`: a shared switch. Asterisk must follow the newest entry of all servers.
 *
 * Of Asterisk and a program, the last one to change the state owns it.
 */
export type DeviceOwner = 'asterisk' | 'program' | 'cluster'

export class DeviceOwnership {
  readonly #copiedStates = new Map<string, DeviceState>()

  constructor(private readonly context: DeviceContext) {}

  /** The entries of this node that copy a state of Asterisk. */
  get copiedStates(): ReadonlyMap<string, DeviceState> {
    return this.#copiedStates
  }

  ownerOf(device: string): DeviceOwner {
    const { cluster, filter, sentStates } = this.context
    if (filter.isSharedSwitch(device)) return 'cluster'

    const isSetByProgram = !this.#copiedStates.has(device) && cluster.ownValue(device) !== undefined
    return isSetByProgram || sentStates.has(this.#slotOf(device)) ? 'program' : 'asterisk'
  }

  /** Asterisk reports its states again after a restart, so the node does not persist them. */
  copyToCluster(device: string, state: DeviceState): void {
    const { cluster } = this.context
    const value = state === noState ? undefined : state
    if (this.#copiedStates.get(device) === value && cluster.ownValue(device) === value) return

    if (value === undefined) this.#copiedStates.delete(device)
    else this.#copiedStates.set(device, value)
    cluster.publish(device, value, { kept: false })
  }

  /** If the entry of this node differs from the copied state, a program has taken it over. */
  onOwnEntry(device: string): void {
    const { cluster, filter } = this.context
    const copiedState = this.#copiedStates.get(device)
    if (copiedState === undefined || copiedState === cluster.ownValue(device)) return

    this.#copiedStates.delete(device)
    if (filter.allowsOutbound(device)) this.addClaim(device)
  }

  /** A claim lets a program own a device without an entry, until Asterisk has dropped its state. */
  addClaim(device: string): void {
    this.context.sentStates.add(this.#slotOf(device))
  }

  releaseClaim(device: string): void {
    this.context.sentStates.delete(this.#slotOf(device))
  }

  claimedDevices(): string[] {
    const { node, sentStates } = this.context
    return sentStates.list().flatMap(({ entity, device }) => (entity === node.entity ? device : []))
  }

  #slotOf(device: string): DeviceSlot {
    return { entity: this.context.node.entity, device }
  }
}
