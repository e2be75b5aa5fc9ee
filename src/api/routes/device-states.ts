/**
 * The `/deviceStates` routes, modelled on Asterisk's REST interface. A GET returns the cluster
 * state of a device. A PUT or DELETE changes the state that this server reports for the device, or
 * the state on all servers if the device matches the `latest` setting.
 */
import { Type } from 'typebox'
import { normalizeDeviceName } from '../../model/device-name.ts'
import { parseDeviceState } from '../../model/device-state.ts'
import * as schemas from '../schemas.ts'
import { listOf } from '../schemas.ts'
import {
  createRouteOptions,
  createNoContentRouteOptions,
  resolveKey,
  notFoundError,
  wildcardParams,
  type App,
  type RouteDependencies,
} from './route.ts'

export function addDeviceStateRoutes(app: App, { node }: RouteDependencies): void {
  const params = wildcardParams('The device, such as `Custom:night`')
  const listRequest = {
    querystring: Type.Object({
      pattern: Type.Optional(Type.String({ description: '`*` matches any string.' })),
    }),
  }
  const setRequest = {
    params,
    querystring: Type.Object({
      deviceState: Type.String({ description: 'A device state such as INUSE. Case-insensitive.' }),
      ttlMs: schemas.ttlMs,
    }),
  }
  app.get(
    '/deviceStates',
    createRouteOptions(
      'listDeviceStates',
      'The cluster state of all devices',
      listOf(schemas.DeviceState),
      listRequest,
    ),
    ({ query: { pattern = '*' } }) => {
      const exactMatches = node.list('device_state', pattern)
      const matches =
        exactMatches.length > 0
          ? exactMatches
          : node.list('device_state', normalizeDeviceName(pattern))
      return matches.map(({ key, value }) => ({ name: key, state: value }))
    },
  )

  app.get(
    '/deviceStates/*',
    createRouteOptions('getDeviceState', 'The cluster state of a device', schemas.DeviceState, {
      params,
    }),
    ({ params }) => {
      const name = resolveKey(node, 'device_state', params['*'])
      // As in Asterisk, a device that has no state is reported as INVALID.
      return { name, state: node.get('device_state', name) ?? 'INVALID' }
    },
  )

  app.put(
    '/deviceStates/*',
    createNoContentRouteOptions(
      'setDeviceState',
      'Sets what this server reports for a device',
      setRequest,
    ),
    async ({ params, query }, reply) => {
      const name = normalizeDeviceName(params['*'])
      await node.set('device_state', name, parseDeviceState(query.deviceState), {
        ttlMs: query.ttlMs,
      })
      // Earlier releases stored a device under the name as it was typed, without normalising it.
      // Remove any state that is still stored under that spelling.
      if (name !== params['*']) await node.cleanUp('device_state', params['*'])
      return reply.code(204).send(null)
    },
  )

  app.delete(
    '/deviceStates/*',
    createNoContentRouteOptions(
      'unsetDeviceState',
      'Withdraws what this server reports for a device. If the device matches a `latest` pattern, deletes its state on all servers',
      {
        params,
      },
    ),
    async ({ params }, reply) => {
      const removalResults = [
        await node.unset('device_state', normalizeDeviceName(params['*'])),
        await node.cleanUp('device_state', params['*']),
      ]
      if (removalResults.includes(true)) return reply.code(204).send(null)
      throw notFoundError(`this server does not report the device ${params['*']}`)
    },
  )
}
