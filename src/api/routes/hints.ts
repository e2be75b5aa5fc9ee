/** The `/hints` route. */
import { extensionStateOf } from '../../model/hint.ts'
import * as schemas from '../schemas.ts'
import { listOf } from '../schemas.ts'
import { createRouteOptions, resolveKey, type App, type RouteDependencies } from './route.ts'

export function addHintRoutes(app: App, { node, streams, daemon }: RouteDependencies): void {
  app.get(
    '/hints',
    createRouteOptions(
      'listHints',
      'The hints, and the extension state that phones show for each',
      listOf(schemas.Hint),
    ),
    () =>
      [...daemon.hints()].map(([extension, { devices }]) => {
        const names = devices.map((name) => resolveKey(node, 'device_state', name))
        const states = names.map((name) => ({
          name,
          state: node.get('device_state', name) ?? 'INVALID',
        }))
        const { text, code } = extensionStateOf(states.map(({ state }) => state))
        return {
          extension,
          devices: states,
          state: text,
          code,
          watchers: streams.countWatchers(names),
        }
      }),
  )
}
