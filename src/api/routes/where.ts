/**
 * The `/where` routes. Asterisk's dialplan uses them to find the servers on which a phone is
 * reachable.
 */
import { Type } from 'typebox'
import type { Node } from '../../cluster/node.ts'
import type { DeviceState } from '../../model/device-state.ts'
import { apiRoot } from '../client/client.ts'
import {
  createRouteOptions,
  resolveKey,
  wildcardParams,
  type App,
  type RouteDependencies,
} from './route.ts'
import { trunkEndpointOf } from '../inspection/duplicate-phones.ts'
import { listOf, DeviceLocation } from '../schemas.ts'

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

/**
 * Adds the routes that find the servers of a phone: one returns JSON, and the other plain text for
 * Asterisk's dialplan function CURL.
 */
export function addWhereRoutes(app: App, { node }: RouteDependencies): void {
  const locateRequest = {
    params: wildcardParams('The device, such as `PJSIP/100`'),
    querystring: Type.Object({
      ringing: Type.Optional(
        Type.Boolean({ description: 'Only servers where it rings, to pick up the call.' }),
      ),
    }),
  }
  app.get(
    `${apiRoot}/where/*`,
    createRouteOptions(
      'whereIsDevice',
      'The servers where a device can be reached now, the best one first',
      listOf(DeviceLocation),
      locateRequest,
    ),
    ({ params, query }) => locateDevice(node, params['*'], query.ringing),
  )
  const textResponse = {
    description:
      'Names of servers, the best one first, separated by commas: `pbx2,pbx3`. `none` if the device cannot be reached on any server.',
    content: { 'text/plain': { schema: Type.String() } },
  }
  const { schema } = createRouteOptions(
    'whereIsDeviceText',
    'The servers where a device can be reached, as plain text for a dialplan',
    Type.String(),
    locateRequest,
  )
  app.get(
    '/where/*',
    { schema: { ...schema, response: { ...schema.response, 200: textResponse } } },
    async ({ params, query }, reply) => {
      const names = locateDevice(node, params['*'], query.ringing).map(({ name }) =>
        trunkEndpointOf(name),
      )
      return reply.type('text/plain; charset=utf-8').send(names.join(',') || 'none')
    },
  )
}
