/** What all routes share: their sources, and how they describe themselves for OpenAPI. */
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

/** What the daemon around the node reports about itself. */
export interface DaemonContext {
  /**
   * Where the unix socket is made. The node locks the directory, so there is one server for each.
   */
  readonly dataDirectory: string
  readonly version: string
  /** The node's option of this name. */
  readonly entriesMax: number
  /** Asked for each answer, because settings and hints can be read again while the node runs. */
  readonly settings: () => readonly schemas.Setting[]
  /** Hints by extension, such as `1234@default`. */
  readonly hints: () => ReadonlyMap<string, Hint>
  /** The level of the program's log. An administrator can change it while the node runs. */
  readonly logLevel: { level: LogLevel }
  /** Counters of the program beside the node's own, such as those of hooks and bridge. */
  readonly counts?: () => Readonly<Record<string, number>>
  /** The state of the SIP bridge as plain data. */
  readonly asterisk?: (() => { readonly problems: readonly string[] }) | undefined
}

/** What the routes answer from. */
export interface RouteDependencies {
  readonly node: Node
  readonly history: EventHistory
  readonly streams: EventStreams
  readonly daemon: DaemonContext
  /** When the program began to serve, as ISO 8601. */
  readonly startedAt: string
  stats(): schemas.Stats
  /** The address over TCP, if there is one. */
  url(): string | undefined
}

interface RequestSchemas {
  readonly params?: TSchema
  readonly querystring?: TSchema
}

export const errorResponse = {
  description:
    'It failed. For /where and /db the body is empty, unless the header Accept asks for JSON.',
  content: { 'application/problem+json': { schema: schemas.Problem } },
}

/** Describes a route for people, for programs, and for the check of its requests. */
export const describeRoute = <TResponse extends TSchema, TRequest extends RequestSchemas>(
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
/** The same for a route that answers with nothing. */
export const describeNoContentRoute = <TRequest extends RequestSchemas>(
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

/** The end of a path. Names contain slashes, and not every client encodes them. */
export const wildcardParams = (description: string) =>
  Type.Object({
    '*': Type.String({ description: `${description}. A slash can be written as it is or as %2F.` }),
  })

/** The key that people mean. A mailbox without a context is in `default`, as in Asterisk. */
export function resolveKey(node: Node, channel: string, input: string): string {
  const isKnown = (key: string): boolean => node.get(channel, key) !== undefined
  return findBuiltInChannel(channel)?.parseKey(input, isKnown) ?? input
}
