/**
 * The `/deviceStates` routes, modelled on Asterisk's REST interface. A GET returns the cluster
 * state of a device. A PUT or DELETE changes the state that this server reports for the device, or
 * the state on all servers if the device matches the `latest` setting.
 */
import { invalidArgument } from '../../../engine/model/error.ts'
import { nameErrorMessage } from '../../../engine/model/name.ts'
import { normalizeDeviceName } from '../../../pbx/states/device-name.ts'
import { parseDeviceState } from '../../../pbx/states/device-state.ts'
import { resolveKey, notFoundError, type Handlers, type RouteDependencies } from './route.ts'
import { createClientSignal, untilLampsReadable } from './waits.ts'

export function deviceStateHandlers({ node }: RouteDependencies) {
  return {
    async listDeviceStates({ query: { pattern = '*' } }, reply) {
      await untilLampsReadable(node, createClientSignal(reply))
      const exactMatches = node.list('device_state', pattern)
      const matches =
        exactMatches.length > 0
          ? exactMatches
          : node.list('device_state', normalizeDeviceName(pattern))
      return matches.map(({ key, value }) => ({ name: key, state: value }))
    },

    getDeviceState({ params }) {
      const name = resolveKey(node, 'device_state', params['*'])
      // As in Asterisk, a device that has no state is reported as INVALID.
      return { name, state: node.get('device_state', name) ?? 'INVALID' }
    },

    async setDeviceState({ params, query }) {
      const name = normalizeDeviceName(params['*'])
      const errorMessage = nameErrorMessage(name)
      if (errorMessage !== undefined) throw invalidArgument(errorMessage)

      await node.set('device_state', name, parseDeviceState(query.deviceState), {
        ttlMs: query.ttlMs,
      })
      // Earlier releases stored a device under the name as it was typed, without normalising it.
      // Remove any state that is still stored under that spelling.
      if (name !== params['*']) await node.internals.cleanUp('device_state', params['*'])
    },

    async unsetDeviceState({ params }) {
      const removalResults = [
        await node.unset('device_state', normalizeDeviceName(params['*'])),
        await node.internals.cleanUp('device_state', params['*']),
      ]
      if (removalResults.includes(true)) return
      throw notFoundError(`this server does not report the device ${params['*']}`)
    },
  } satisfies Partial<Handlers>
}
