/** Tells a dialplan on which servers a phone can be reached. */
import { Type } from 'typebox'
import type { Node } from '../../cluster/node.ts'
import type { DeviceState } from '../../model/device-state.ts'
import { apiRoot } from '../client/client.ts'
import { about, keyOf, pathEnd, type App, type Sources } from './route.ts'
import { endpointOf } from '../inspection/same-number.ts'
import { listOf, Place } from '../schemas.ts'

/** The states in which a call reaches a phone, the best one first. */
const reachable: readonly DeviceState[] = [
  'NOT_INUSE',
  'RINGING',
  'ONHOLD',
  'INUSE',
  'RINGINUSE',
  'BUSY',
]

const ringing: readonly DeviceState[] = ['RINGING', 'RINGINUSE']

/**
 * The servers where a device can be reached now: a free phone first, then this server, then the
 * newest report.
 */
function placesOf(node: Node, written: string, mustRing = false): Place[] {
  const rankOf = ({ state }: Place): number => reachable.indexOf(state)
  return node
    .explain('device_state', keyOf(node, 'device_state', written))
    .entries.filter(({ counted }) => counted)
    .map(({ entity, name, value, time }): Place => ({
      entity,
      name,
      state: value as DeviceState,
      since: time,
    }))
    .filter((place) => rankOf(place) >= 0 && (!mustRing || ringing.includes(place.state)))
    .sort(
      (a, b) =>
        rankOf(a) - rankOf(b) ||
        Number(b.entity === node.entity) - Number(a.entity === node.entity) ||
        b.since - a.since,
    )
}

/** Which server has this phone: as JSON, and as text for Asterisk's dialplan function CURL. */
export function whereRoutes(app: App, { node }: Sources): void {
  const input = {
    params: pathEnd('The device, such as `PJSIP/100`'),
    querystring: Type.Object({
      ringing: Type.Optional(
        Type.Boolean({ description: 'Only servers where it rings, to pick up the call.' }),
      ),
    }),
  }
  app.get(
    `${apiRoot}/where/*`,
    about(
      'whereIsDevice',
      'The servers where a device can be reached now, the best one first',
      listOf(Place),
      input,
    ),
    ({ params, query }) => placesOf(node, params['*'], query.ringing),
  )
  const text = {
    description:
      'Names of servers, the best one first, separated by commas: `pbx2,pbx3`. `none` if the device can be reached nowhere.',
    content: { 'text/plain': { schema: Type.String() } },
  }
  const { schema } = about(
    'whereIsDeviceText',
    'The same as text, for a dialplan',
    Type.String(),
    input,
  )
  app.get(
    '/where/*',
    { schema: { ...schema, response: { ...schema.response, 200: text } } },
    async ({ params, query }, reply) => {
      const names = placesOf(node, params['*'], query.ringing).map(({ name }) => endpointOf(name))
      return reply.type('text/plain; charset=utf-8').send(names.join(',') || 'none')
    },
  )
}
