/**
 * What the classes that synchronise device states have in common: their dependencies, the filter
 * that selects the devices to replicate, and the function that sends a state to Asterisk.
 */
import type { Node } from '../../../engine/node/node.ts'
import type { DeviceState } from '../../states/device-state.ts'
import { isSlotInRange } from '../../states/parking.ts'
import type { EntityIdentity } from '../link/entity-identity.ts'
import type { Link } from '../link/link.ts'
import type { ClusterChannel } from '../reconciler/cluster-channel.ts'
import type { AsteriskSettings } from '../settings.ts'
import { slotKey, type DeviceSlot, type SentStates } from '../storage/sent-states.ts'
import { findFilterExclusion, type Direction, type Exclusion } from './exclusions.ts'

/**
 * The device state that stands for "no state". Asterisk cannot delete a state, so the node normally
 * clears one by sending UNKNOWN, which makes Asterisk ask the device's driver for the real state
 * again. INVALID would be cached and treated as the real state, so it is used only to clear the
 * phones of other servers (see `remote-devices.ts`).
 */
export const noState = 'UNKNOWN'

export interface DeviceContext {
  readonly node: Node
  readonly cluster: ClusterChannel<'device_state'>
  readonly link: Link
  readonly identity: EntityIdentity
  readonly filter: DeviceFilter
  readonly sentStates: SentStates
}

export class DeviceFilter {
  constructor(
    readonly settings: AsteriskSettings,
    /** Returns whether a device is a switch, meaning that it uses the `latest` reducer. */
    readonly isSharedSwitch: (device: string) => boolean,
  ) {}

  /** Returns whether a device's states are published from Asterisk to the cluster. */
  allowsInbound(device: string): boolean {
    return this.exclusionOf(device, 'inbound') === undefined
  }

  /** Returns whether a device's states are sent from the cluster to Asterisk. */
  allowsOutbound(device: string): boolean {
    return this.exclusionOf(device, 'outbound') === undefined
  }

  /** Returns the range of this server's parking slots that includes a device. */
  ownParkingRangeOf(device: string): string | undefined {
    return this.settings.parkingSlots?.find((range) => isSlotInRange(device, range))
  }

  exclusionOf(device: string, direction: Direction): Exclusion | undefined {
    const { name, devicesLocal } = this.settings
    // Never replicate the devices that every Asterisk creates for itself: the `MWI:` device of each
    // mailbox, and the device for this node's SIP endpoint.
    if (/^mwi:/i.test(device)) return { kind: 'mailbox-device' }
    if (device === `PJSIP/${name}`) return { kind: 'own-endpoint' }

    if (devicesLocal?.test(device) === true && !this.isSharedSwitch(device)) {
      return { kind: 'local', setting: 'devices_local', value: devicesLocal }
    }
    return findFilterExclusion(this.settings, 'devices', direction, device)
  }
}

export function sendDeviceState(
  { link, identity }: DeviceContext,
  slot: DeviceSlot,
  state: DeviceState,
  { isCached = true, onDelivered }: { isCached?: boolean; onDelivered?: () => void } = {},
): void {
  const eid = identity.translateForAsterisk(slot.entity)
  const cachable = isCached ? 1 : 0
  const message = { type: 'devicestate', device: slot.device, state, cachable, eid } as const
  link.publisher.send(slotKey(slot), message, { onDelivered })
}
