/**
 * Sends the device states of other servers to Asterisk, each under the entity ID of its server.
 * Asterisk never reports these, so there is no observed value, and every state is sent.
 */
import type { DeviceState } from '../../model/device-state.ts'
import { slotKey, type DeviceSlot } from '../storage/sent-states.ts'
import { noState, sendDeviceState, type DeviceContext } from './device-context.ts'

/**
 * From 20.21, 22.11 and 23.5 on, a hint takes UNKNOWN for idle and does not ask the device. So the
 * phone of another server is withdrawn as INVALID, which its driver would answer too. Any state
 * that this Asterisk has for the same name outranks it.
 */
const phonePattern = /^(PJSIP|SIP|IAX2)\//i

export class RemoteDevices {
  constructor(private readonly context: DeviceContext) {}

  send(slot: DeviceSlot, state: DeviceState): void {
    if (state === noState) return this.withdraw(slot)
    if (!this.#canSend) return

    this.context.sentStates.add(slot)
    sendDeviceState(this.context, slot, state)
  }

  withdraw(slot: DeviceSlot): void {
    if (!this.#canSend) return

    const { node, sentStates } = this.context
    const isRemotePhone = phonePattern.test(slot.device) && slot.entity !== node.entity
    const state = isRemotePhone ? 'INVALID' : noState
    sendDeviceState(this.context, slot, state, () => sentStates.delete(slot))
  }

  /** Sends all desired states, and withdraws the others. */
  resync(): void {
    for (const { slot, state } of this.#desiredStates()) this.send(slot, state)
    this.withdrawStale()
  }

  /** Withdraws what this run or an earlier one has sent, and no live server reports now. */
  withdrawStale(): void {
    const { node, cluster, sentStates } = this.context
    if (!cluster.hasJoined) return

    const desiredSlotKeys = new Set(Array.from(this.#desiredStates(), ({ slot }) => slotKey(slot)))
    for (const slot of sentStates.list()) {
      if (slot.entity !== node.entity && !desiredSlotKeys.has(slotKey(slot))) this.withdraw(slot)
    }
  }

  *#desiredStates(): Generator<{ slot: DeviceSlot; state: DeviceState }> {
    const { node, cluster, filter } = this.context
    for (const { entity, key: device, value: state, counted } of cluster.entries()) {
      if (!counted || entity === node.entity || filter.isSharedSwitch(device)) continue
      if (filter.allowsOutbound(device)) yield { slot: { entity, device }, state }
    }
  }

  /**
   * Asterisk would take a state with its own entity ID for its own. One that has caught up without
   * any report will never show that ID.
   */
  get #canSend(): boolean {
    const { link, identity } = this.context
    return link.publisher.isOpen && (!identity.isUncertain || link.isInStep)
  }
}
