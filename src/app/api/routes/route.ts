/**
 * Connects the handlers in this folder with their rows in `../route-table.ts`, and defines what the
 * handlers share. See `../server.ts` for the control socket.
 */
import type { Readable } from 'node:stream'
import type {
  FastifyInstance,
  FastifyReply,
  FastifyRequest,
  FastifySchema,
  RouteShorthandOptions,
} from 'fastify'
import { Type } from 'typebox'
import type { LogLevel } from '../../../engine/basics/log.ts'
import type { Node } from '../../../engine/node/node.ts'
import { findBuiltInChannel } from '../../../pbx/states/built-in-channels.ts'
import type { Hint } from '../../../pbx/states/hint.ts'
import type { EventHistory } from '../events/history.ts'
import type { EventStreams } from '../events/streams.ts'
import {
  routes,
  type BodyOf,
  type QueryOf,
  type ResponseOf,
  type Route,
  type RouteId,
  type RouteWith,
} from '../route-table.ts'
import * as schemas from '../schemas.ts'
import { itemsPerTurn, stringifyInTurns } from '../inspection/turns.ts'

/** Information that the routes need from the daemon, because the node does not have it. */
export interface DaemonContext {
  /**
   * The daemon's data directory, in which the API server creates the control socket. Only one
   * daemon may use a data directory at a time.
   */
  readonly dataDirectory: string
  readonly version: string
  /**
   * The node's limit on entries in the whole cluster. It covers device states, mailboxes and shared
   * values, including values whose author has left the cluster.
   */
  readonly entriesMax: number
  /**
   * Returns the current settings. Called for each request, because the daemon can reload its
   * settings and hints while it runs.
   */
  readonly settings: () => readonly schemas.Setting[]
  /** Returns the configured hints by extension, such as `1234@default`. */
  readonly hints: () => ReadonlyMap<string, Hint>
  /**
   * The daemon's log level. It is mutable, because an administrator can change it through the API.
   */
  readonly logLevel: { level: LogLevel }
  /**
   * Returns the daemon's own counters, such as those for hooks and the bridge. The API reports them
   * together with the node's statistics.
   */
  readonly counts?: () => Readonly<Record<string, number>>
  /** Returns the status of the bridge as plain data. Absent if the daemon has no bridge. */
  readonly asterisk?: (() => { readonly problems: readonly string[] }) | undefined
  /** Says why the bridge does not pass on a device or mailbox, if it does not. */
  readonly explainExclusion?: (channel: string, key: string) => string | undefined
}

export interface RouteDependencies {
  readonly node: Node
  readonly history: EventHistory
  readonly streams: EventStreams
  readonly daemon: DaemonContext
  /** When the API server started, as an ISO 8601 timestamp. */
  readonly startedAt: string
  stats(): schemas.Stats
  /**
   * Returns the URL at which HTTP is served over TCP, or undefined if only the control socket is
   * open.
   */
  url(): string | undefined
  /** Returns the file with the token that the node has generated, if that token is in use. */
  generatedTokenFile(): string | undefined
}

type StreamRoute = RouteWith<{
  format: { contentType: 'text/event-stream' | 'application/x-ndjson' }
}>
type ResultOf<Id extends RouteId> = Id extends StreamRoute ? Readable : ResponseOf<Id>

type Handler<Id extends RouteId> = (
  request: FastifyRequest<{ Params: { '*': string }; Querystring: QueryOf<Id>; Body: BodyOf<Id> }>,
  reply: FastifyReply,
) => ResultOf<Id> | Promise<ResultOf<Id>>

/** A handler for each route, either alone or with further options for Fastify. */
export type Handlers = {
  readonly [Id in RouteId]:
    | Handler<Id>
    | (Omit<RouteShorthandOptions, 'handler'> & { handler: Handler<Id> })
}

/** Registers every route of the table. Its row decides the status and type of a response. */
export function addRoutes(app: FastifyInstance, handlers: Handlers): void {
  for (const [id, route] of Object.entries(routes)) {
    const entry = handlers[id as RouteId]
    const { handler, ...options } = typeof entry === 'function' ? { handler: entry } : entry
    const contentType = route.format?.contentType.replace(/^text\/.*/, '$&; charset=utf-8')

    app.route({
      ...options,
      method: route.method,
      url: route.path,
      schema: { operationId: id, ...schemaOf(route) },
      async handler(request, reply) {
        // Fastify has validated the request with the schemas from which the handler has its types.
        const result = await handler(request as never, reply)
        if (route.response === undefined) return reply.code(204).send(null)
        if (contentType !== undefined) reply.type(contentType)
        if (!Array.isArray(result) || result.length < itemsPerTurn) return result
        return reply.type('application/json; charset=utf-8').send(await stringifyInTurns(result))
      },
    })
  }
}

const errorResponse = {
  description:
    'The request failed. For /where and /db the body is empty, unless the Accept header asks for JSON.',
  content: { 'application/problem+json': { schema: schemas.Problem } },
}

/** Returns the schemas with which Fastify validates requests and describes the route in OpenAPI. */
function schemaOf(route: Route): FastifySchema {
  const { summary, key, query, body } = route
  const description = `${key}. A slash can be written as it is or as %2F.`
  return {
    summary,
    response: { ...successResponseOf(route), default: errorResponse },
    ...(key !== undefined && { params: Type.Object({ '*': Type.String({ description }) }) }),
    ...(query && { querystring: query(schemas) }),
    ...(body && { body: body(schemas) }),
  }
}

function successResponseOf({ response, format }: Route): object {
  if (response === undefined) return { 204: Type.Null({ description: 'Done.' }) }

  const schema = response(schemas)
  if (format === undefined) return { 200: schema }
  return { 200: { description: format.description, content: { [format.contentType]: { schema } } } }
}

export const notFoundError = (message: string): Error =>
  Object.assign(new Error(message), { statusCode: 404 })

/**
 * Converts a key that a user typed to the form in which it is stored. For example, the mailbox
 * `100` becomes `100@default`, as in Asterisk.
 */
export function resolveKey(node: Node, channel: string, input: string): string {
  const isKnown = (key: string): boolean => node.get(channel, key) !== undefined
  return findBuiltInChannel(channel)?.parseKey(input, isKnown) ?? input
}
