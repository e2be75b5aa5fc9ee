/**
 * The `/events` route, which streams state changes, membership changes and alarms as server-sent
 * events.
 */
import { invalidArgument } from '../../model/error.ts'
import * as schemas from '../schemas.ts'
import type { Handlers, RouteDependencies } from './route.ts'

export function eventHandlers({ streams }: RouteDependencies) {
  return {
    getEvents: {
      exposeHeadRoute: false,
      handler({ query, headers }, reply) {
        const types = new Set(query.types.split(',').map(parseEventType))
        const lastEventIdHeader = headers['last-event-id']
        const lastEventId =
          query.lastEventId ??
          (typeof lastEventIdHeader === 'string' ? lastEventIdHeader : undefined)
        reply.header('x-accel-buffering', 'no')
        return streams.open({ ...query, types, lastEventId }, reply.raw)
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
