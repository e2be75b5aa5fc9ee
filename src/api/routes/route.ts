/**
 * Types and helpers shared by the routes of the HTTP API: their dependencies, builders for their
 * OpenAPI schemas, and the handling of keys (such as device names) in URL paths. See `../server.ts`
 * for the control socket.
 */
import type { IncomingMessage, Server, ServerResponse } from 'node:http'
import type { TypeBoxTypeProvider } from '@fastify/type-provider-typebox'
import type { FastifyBaseLogger, FastifyInstance } from 'fastify'
import { Type, type TSchema } from 'typebox'
import type { LogLevel } from '../../cluster/environment.ts'
import type { Node } from '../../cluster/node.ts'
import { findBuiltInChannel } from '../../model/built-in-channels.ts'
import type { Hint } from '../../model/hint.ts'
import type { EventHistory } from '../events/history.ts'
import type { EventStreams } from '../events/streams.ts'
import * as schemas from '../schemas.ts'

export type App = FastifyInstance<
  Server,
  IncomingMessage,
  ServerResponse,
  FastifyBaseLogger,
  TypeBoxTypeProvider
>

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
}

interface RequestSchemas {
  readonly params?: TSchema
  readonly querystring?: TSchema
}

export const errorResponse = {
  description:
    'The request failed. For /where and /db the body is empty, unless the Accept header asks for JSON.',
  content: { 'application/problem+json': { schema: schemas.Problem } },
}

/**
 * Builds the Fastify options for a route that returns JSON. The schemas are used both to validate
 * requests and to generate the OpenAPI description.
 */
export const createRouteOptions = <TResponse extends TSchema, TRequest extends RequestSchemas>(
  operationId: string,
  summary: string,
  responseSchema: TResponse,
  requestSchemas?: TRequest,
) => ({
  schema: {
    operationId,
    summary,
    response: { 200: responseSchema, default: errorResponse },
    ...(requestSchemas as TRequest),
  },
})
/** Like `createRouteOptions`, for a route that responds with 204 No Content. */
export const createNoContentRouteOptions = <TRequest extends RequestSchemas>(
  operationId: string,
  summary: string,
  requestSchemas: TRequest,
) => ({
  schema: {
    operationId,
    summary,
    response: { 204: Type.Null({ description: 'Done.' }), default: errorResponse },
    ...requestSchemas,
  },
})
export const notFoundError = (message: string): Error =>
  Object.assign(new Error(message), { statusCode: 404 })

/**
 * Returns the schema for a key, such as `PJSIP/100`, at the end of a URL path. Routes use a
 * wildcard there, because keys contain slashes and not every client encodes slashes.
 */
export const wildcardParams = (description: string) =>
  Type.Object({
    '*': Type.String({ description: `${description}. A slash can be written as it is or as %2F.` }),
  })

/**
 * Converts a key that a user typed to the form in which it is stored. For example, the mailbox
 * `100` becomes `100@default`, as in Asterisk.
 */
export function resolveKey(node: Node, channel: string, input: string): string {
  const isKnown = (key: string): boolean => node.get(channel, key) !== undefined
  return findBuiltInChannel(channel)?.parseKey(input, isKnown) ?? input
}
