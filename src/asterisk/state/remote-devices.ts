/**
 * Sends the device states of other servers to Asterisk, each under the entity ID of the server that
 * it came from. Asterisk never reports these states back, so the node cannot check what Asterisk
 * already has, and sends every update.
 */
import type { DeviceState } from '../../model/device-state.ts'
import { slotKey, type DeviceSlot } from '../storage/sent-states.ts'
import { noState, sendDeviceState, type DeviceContext } from './device-context.ts'

/**
 * Matches the device names of phones, which are cleared differently from other devices. To clear
 * another server's phone in Asterisk, the node sends INVALID instead of UNKNOWN, because since
 * Asterisk 20.21, 22.11 and 23.5 a hint shows UNKNOWN as idle. INVALID is safe here: Asterisk uses
 * it for any phone that does not exist locally, and every other state takes precedence over it.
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

  /** Sends Asterisk all current device states of other servers, and clears those that are gone. */
  resync(): void {
    for (const { slot, state } of this.#desiredStates()) this.send(slot, state)
    this.withdrawStale()
  }

  /**
   * Clears the states in Asterisk that no live server publishes any more, including those sent
   * before the node last restarted. Does nothing until the node has joined the cluster.
   */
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
   * Whether the states of other servers can be sent to Asterisk yet. In Docker, another server may
   * have the same entity ID as the local Asterisk, which would then treat that server's states as
   * its own. Sending therefore waits until a report reveals Asterisk's ID, or until it is clear
   * that Asterisk has nothing to report.
   */
  get #canSend(): boolean {
    const { link, identity } = this.context
    return link.publisher.isOpen && (!identity.isAsteriskIdUncertain || link.isInStep)
  }
}
