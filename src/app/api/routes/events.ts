/**
 * The `/events` route, which streams state changes, membership changes and alarms as server-sent
 * events.
 */
import { invalidArgument } from '../../../engine/model/error.ts'
import * as schemas from '../schemas.ts'
import type { Handlers, RouteDependencies } from './route.ts'

export function eventHandlers({ streams }: RouteDependencies) {
  return {
    getEvents: {
      exposeHeadRoute: false,
      handler({ query, headers }, reply) {
        const types = new Set(query.types.split(',').map(parseEventType))
        // An `EventSource` that reconnects repeats its first URL, so only its header is current.
        const header = headers['last-event-id']
        const isResuming = typeof header === 'string' && header !== ''
        const lastEventId = isResuming ? header : query.lastEventId
        const past = isResuming ? 0 : query.past
        reply.header('x-accel-buffering', 'no')
        return streams.open({ ...query, types, lastEventId, past }, reply.raw)
      },
    },
  } satisfies Partial<Handlers>
}

function parseEventType(text: string): schemas.EventType {
  const type = schemas.eventTypes.find((knownType) => knownType === text)
  if (type !== undefined) return type
  throw invalidArgument(
    `"${text.slice(0, 40)}" is not a type of event: use ${schemas.eventTypes.join(', ')}`,
  )
}
