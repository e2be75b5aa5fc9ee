/**
 * The `/where` routes. Asterisk's dialplan uses them to find the servers on which a phone is
 * reachable.
 */
import type { Node } from '../../../engine/node/node.ts'
import type { DeviceState } from '../../../pbx/states/device-state.ts'
import { resolveKey, type Handlers, type RouteDependencies } from './route.ts'
import { trunkEndpointOf } from '../inspection/duplicate-phones.ts'
import type { DeviceLocation } from '../schemas.ts'

/** The device states in which a phone can be called, in order of preference. */
const reachableStates: readonly DeviceState[] = [
  'NOT_INUSE',
  'RINGING',
  'ONHOLD',
  'INUSE',
  'RINGINUSE',
  'BUSY',
]

const ringingStates: readonly DeviceState[] = ['RINGING', 'RINGINUSE']

/**
 * Returns the servers on which a device is currently reachable, best first. The servers are ranked
 * by the device's state there (idle first). Ties go to the local server, and then to the most
 * recent report.
 */
function locateDevice(node: Node, device: string, onlyRinging = false): DeviceLocation[] {
  const rankOf = ({ state }: DeviceLocation): number => reachableStates.indexOf(state)
  return node
    .explain('device_state', resolveKey(node, 'device_state', device))
    .entries.filter(({ counted }) => counted)
    .map(({ entity, name, value, time }): DeviceLocation => ({
      entity,
      name,
      state: value as DeviceState,
      since: time,
    }))
    .filter(
      (location) =>
        rankOf(location) >= 0 && (!onlyRinging || ringingStates.includes(location.state)),
    )
    .sort(
      (a, b) =>
        rankOf(a) - rankOf(b) ||
        Number(b.entity === node.entity) - Number(a.entity === node.entity) ||
        b.since - a.since,
    )
}

export function whereHandlers({ node }: RouteDependencies) {
  return {
    whereIsDevice: ({ params, query }) => locateDevice(node, params['*'], query.ringing),

    whereIsDeviceText({ params, query }) {
      const locations = locateDevice(node, params['*'], query.ringing)
      return locations.map(({ name }) => trunkEndpointOf(name)).join(',') || 'none'
    },
  } satisfies Partial<Handlers>
}
