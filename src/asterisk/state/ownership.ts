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
export type Owner = 'asterisk' | 'program' | 'cluster'

export class Ownership {
  readonly #copied = new Map<string, DeviceState>()

  constructor(private readonly context: DeviceContext) {}

  /** The entries of this node that copy a state of Asterisk. */
  get copied(): ReadonlyMap<string, DeviceState> {
    return this.#copied
  }

  ownerOf(device: string): Owner {
    const { cluster, filter, sentStates } = this.context
    if (filter.isSharedSwitch(device)) return 'cluster'

    const isSetByProgram = !this.#copied.has(device) && cluster.own(device) !== undefined
    return isSetByProgram || sentStates.has(this.#slotOf(device)) ? 'program' : 'asterisk'
  }

  /** Asterisk reports its states again after a restart, so the node does not persist them. */
  copyToCluster(device: string, state: DeviceState): void {
    const { cluster } = this.context
    const value = state === noState ? undefined : state
    if (this.#copied.get(device) === value && cluster.own(device) === value) return

    if (value === undefined) this.#copied.delete(device)
    else this.#copied.set(device, value)
    cluster.publish(device, value, { kept: false })
  }

  /** If the entry of this node differs from the copied state, a program has taken it over. */
  onOwnEntry(device: string): void {
    const { cluster, filter } = this.context
    const copied = this.#copied.get(device)
    if (copied === undefined || copied === cluster.own(device)) return

    this.#copied.delete(device)
    if (filter.isSent(device)) this.addClaim(device)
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
