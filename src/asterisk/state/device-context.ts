/** What the parts of the device reconciler share: which devices they exchange, and with whom. */
import type { Node } from '../../cluster/node.ts'
import type { DeviceState } from '../../model/device-state.ts'
import type { EntityIdentity } from '../link/entity-identity.ts'
import type { Link } from '../link/link.ts'
import type { ClusterChannel } from '../reconciler/cluster-channel.ts'
import type { AsteriskSettings } from '../settings.ts'
import { slotKey, type DeviceSlot, type SentStates } from '../storage/sent-states.ts'

/** The state that withdraws another: Asterisk asks the device itself. It would cache INVALID. */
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
    /** Whether a device has the reducer `latest`, and so one state for all servers. */
    readonly isSharedSwitch: (device: string) => boolean,
  ) {}

  /** Whether its states go from Asterisk to the cluster. */
  allowsInbound(device: string): boolean {
    return !this.#isLocal(device) && this.settings.devicesIn?.test(device) !== false
  }

  /** Whether its states go from the cluster to Asterisk. */
  allowsOutbound(device: string): boolean {
    const { mode, devicesOut } = this.settings
    return mode === 'bridge' && !this.#isLocal(device) && devicesOut?.test(device) !== false
  }

  #isLocal(device: string): boolean {
    const { name, devicesLocal } = this.settings
    // Every Asterisk creates these devices itself: for mailboxes, and for the endpoint of the node.
    if (/^mwi:/i.test(device) || device === `PJSIP/${name}`) return true
    return !this.isSharedSwitch(device) && devicesLocal?.test(device) === true
  }
}

export function sendDeviceState(
  { link, identity }: DeviceContext,
  slot: DeviceSlot,
  state: DeviceState,
  onDelivered?: () => void,
): void {
  const eid = identity.translateForAsterisk(slot.entity)
  const message = { type: 'devicestate', device: slot.device, state, cachable: 1, eid } as const
  link.publisher.send(slotKey(slot), message, onDelivered)
}
