/** What all routes share: their sources, and how they describe themselves for OpenAPI. */
import type { IncomingMessage, Server, ServerResponse } from 'node:http'
import type { TypeBoxTypeProvider } from '@fastify/type-provider-typebox'
import type { FastifyBaseLogger, FastifyInstance } from 'fastify'
import { Type, type TSchema } from 'typebox'
import type { LogLevel } from '../../cluster/environment.ts'
import type { Node } from '../../cluster/node.ts'
import { builtInChannel } from '../../model/built-in-channels.ts'
import type { Hint } from '../../model/hint.ts'
import type { History } from '../events/history.ts'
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
export interface Program {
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
export interface Sources {
  readonly node: Node
  readonly history: History
  readonly streams: EventStreams
  readonly program: Program
  /** When the program began to serve, as ISO 8601. */
  readonly startedAt: string
  stats(): schemas.Stats
  /** The address over TCP, if there is one. */
  url(): string | undefined
}

interface Input {
  readonly params?: TSchema
  readonly querystring?: TSchema
}

export const failure = {
  description:
    'It failed. For /where and /db the body is empty, unless the header Accept asks for JSON.',
  content: { 'application/problem+json': { schema: schemas.Problem } },
}

/** Describes a route for people, for programs, and for the check of its requests. */
export const about = <Answer extends TSchema, Given extends Input>(
  operationId: string,
  summary: string,
  answer: Answer,
  input?: Given,
) => ({
  schema: {
    operationId,
    summary,
    response: { 200: answer, default: failure },
    ...(input as Given),
  },
})
/** The same for a route that answers with nothing. */
export const does = <Given extends Input>(operationId: string, summary: string, input: Given) => ({
  schema: {
    operationId,
    summary,
    response: { 204: Type.Null({ description: 'Done.' }), default: failure },
    ...input,
  },
})
export const notFound = (message: string): Error =>
  Object.assign(new Error(message), { statusCode: 404 })

/** The end of a path. Names contain slashes, and not every client encodes them. */
export const pathEnd = (what: string) =>
  Type.Object({
    '*': Type.String({ description: `${what}. A slash can be written as it is or as %2F.` }),
  })

/** The key that people mean. A mailbox without a context is in `default`, as in Asterisk. */
export function keyOf(node: Node, channel: string, written: string): string {
  const isKnown = (key: string): boolean => node.get(channel, key) !== undefined
  return builtInChannel(channel)?.parseKey(written, isKnown) ?? written
}
