/** `/hints`: extensions, and what phones show for them. */
import { hintState } from '../../model/hint.ts'
import * as schemas from '../schemas.ts'
import { listOf } from '../schemas.ts'
import { about, keyOf, type App, type Sources } from './route.ts'

export function hintRoutes(app: App, { node, streams, program }: Sources): void {
  app.get(
    '/hints',
    about('listHints', 'Extensions, and what phones show for them', listOf(schemas.Hint)),
    () =>
      [...program.hints()].map(([extension, { devices }]) => {
        const names = devices.map((name) => keyOf(node, 'device_state', name))
        const states = names.map((name) => ({
          name,
          state: node.get('device_state', name) ?? 'INVALID',
        }))
        const { text, code } = hintState(states.map(({ state }) => state))
        return {
          extension,
          devices: states,
          state: text,
          code,
          watchers: streams.watchersOf(names),
        }
      }),
  )
}
