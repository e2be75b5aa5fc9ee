/**
 * The `/events` route, which streams state changes, membership changes and alarms as server-sent
 * events.
 */
import type { Readable } from 'node:stream'
import { Type } from 'typebox'
import { invalidArgument } from '../../model/error.ts'
import * as schemas from '../schemas.ts'
import { errorResponse, type App, type RouteDependencies } from './route.ts'

export function addEventRoute(app: App, { streams }: RouteDependencies): void {
  const querystring = Type.Object({
    types: Type.String({
      default: 'change,member,alarm',
      description: `Any of ${schemas.eventTypes.join(', ')}, separated by commas.`,
    }),
    channel: Type.Optional(Type.String({ description: 'Default: all channels.' })),
    pattern: Type.String({
      default: '*',
      description: 'Only keys that match. `*` matches any string.',
    }),
    snapshot: Type.Boolean({
      default: false,
      description: 'Whether the stream starts with a snapshot of the cluster state.',
    }),
    gatherMs: Type.Integer({
      default: 8,
      minimum: 0,
      maximum: 1000,
      description: 'Events within this many milliseconds are sent as one batch.',
    }),
    lastEventId: Type.Optional(
      Type.String({ maxLength: 64, description: 'The same as the Last-Event-ID header.' }),
    ),
    past: Type.Integer({
      default: 0,
      minimum: 0,
      maximum: 1000,
      description: 'Begin with this many past events.',
    }),
    reader: Type.Optional(
      Type.String({
        maxLength: 64,
        description: 'Identifies the client. Only the newest 4 streams of a client stay open.',
      }),
    ),
  })
  const summary =
    'Server-sent events until the node stops: change, entry, member, alarm, snapshot, reset, end. A client that sends the ID of its last ' +
    'event receives the events that it missed, or `reset` and the cluster state'
  const eventSchema = Type.Union([
    schemas.ChangeEvent,
    schemas.EntryEvent,
    schemas.MemberEvent,
    schemas.AlarmEvent,
  ])
  const streamResponse = {
    description:
      'The `data` of each event is JSON. It has this shape for change, entry, member and alarm.',
    content: { 'text/event-stream': { schema: Type.Unsafe<Readable>(eventSchema) } },
  }
  app.get(
    '/events',
    {
      schema: {
        operationId: 'getEvents',
        summary,
        querystring,
        response: { 200: streamResponse, default: errorResponse },
      },
      exposeHeadRoute: false,
    },
    async ({ query, headers }, reply) => {
      const types = new Set(query.types.split(',').map(parseEventType))
      const lastEventIdHeader = headers['last-event-id']
      const lastEventId =
        query.lastEventId ?? (typeof lastEventIdHeader === 'string' ? lastEventIdHeader : undefined)
      reply.type('text/event-stream; charset=utf-8').header('x-accel-buffering', 'no')
      return reply.send(streams.open({ ...query, types, lastEventId }, reply.raw))
    },
  )
}

function parseEventType(text: string): schemas.EventType {
  const type = schemas.eventTypes.find((knownType) => knownType === text)
  if (type !== undefined) return type
  throw invalidArgument(
    `"${text.slice(0, 40)}" is not a type of event: use ${schemas.eventTypes.join(', ')}`,
  )
}
