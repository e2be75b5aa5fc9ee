/** The `/hints` route. */
import { extensionStateOf } from '../../../pbx/states/hint.ts'
import { resolveKey, type Handlers, type RouteDependencies } from './route.ts'

export function hintHandlers({ node, streams, daemon }: RouteDependencies) {
  return {
    listHints: () =>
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
  } satisfies Partial<Handlers>
}
