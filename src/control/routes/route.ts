/** The HTTP routes for devices, mailboxes, members and health. */
import type { IncomingMessage, Server, ServerResponse } from 'node:http'
import type { Readable } from 'node:stream'
import type { TypeBoxTypeProvider } from '@fastify/type-provider-typebox'
import type { FastifyBaseLogger, FastifyInstance } from 'fastify'
import { Type, type TSchema } from 'typebox'
import type { LogLevel } from '../../cluster/environment.ts'
import type { Node } from '../../cluster/node.ts'
import { deviceName } from '../../model/device-name.ts'
import { parseDeviceState } from '../../model/device-state.ts'
import { invalid, LampfieldError } from '../../model/error.ts'
import { hintState, type Hint } from '../../model/hint.ts'
import { messagesMax, parseMailbox, type MailboxCounts } from '../../model/mailbox.ts'
import { connectionsOf } from '../inspection/connections.ts'
import type { EventStreams } from '../events/streams.ts'
import type { History } from '../events/history.ts'
import { leftoverNotes } from '../inspection/leftovers.ts'
import { sameNumberNote } from '../inspection/same-number.ts'
import * as schemas from '../schemas.ts'
import { listOf } from '../schemas.ts'

/** A check waits so long for other members, or as long as a far one can be silent. */
const checkMaxMs = 10_000

export type App = FastifyInstance<
  Server,
  IncomingMessage,
  ServerResponse,
  FastifyBaseLogger,
  TypeBoxTypeProvider
>

/** What the program around the node tells of itself. */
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
}

interface Input {
  readonly params?: TSchema
  readonly querystring?: TSchema
}

const failure = {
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

/** The node itself: `/node`, `/settings`, `/stats`, `/logLevel`, `/asterisk`, `/hints`. */
export function nodeRoutes(app: App, { node, streams, program, startedAt, stats }: Sources): void {
  const { dataDirectory, version, settings, hints, logLevel, asterisk } = program
  app.get('/node', about('getNode', 'This node', schemas.NodeInfo), () => {
    const { entity, peer, name, cluster, keyed, status } = node
    const [addresses, problems] = [node.addresses(), asterisk?.().problems ?? []]
    return {
      entity,
      peer,
      name,
      cluster,
      keyed,
      status,
      addresses,
      dataDirectory,
      version,
      pid: process.pid,
      startedAt,
      problems,
    }
  })
  app.get(
    '/settings',
    about('listSettings', 'All settings, and where each value comes from', listOf(schemas.Setting)),
    () => settings(),
  )
  app.get('/stats', about('getStats', 'All counters and gauges', schemas.Stats), () => stats())
  app.get('/logLevel', about('getLogLevel', 'The log level', schemas.LogLevelView), () => ({
    level: logLevel.level,
  }))
  const input = { querystring: schemas.LogLevelView }
  app.put(
    '/logLevel',
    does('setLogLevel', 'Changes the log level, until the configuration is read again', input),
    async ({ query }, reply) => {
      logLevel.level = query.level
      return reply.code(204).send(null)
    },
  )
  app.get(
    '/asterisk',
    about('getAsterisk', 'The SIP bridge to the local Asterisk', schemas.Asterisk),
    () => {
      if (asterisk !== undefined) return { ...asterisk() }
      throw notFound(
        'this node has no bridge to an Asterisk: run "lampfield asterisk setup" on its server',
      )
    },
  )
  app.get(
    '/hints',
    about('listHints', 'Extensions, and what phones show for them', listOf(schemas.Hint)),
    () =>
      [...hints()].map(([extension, { devices }]) => {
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

/**
 * The cluster as this node sees it: `/members`, `/channels`, `/check`, `/roundTrips`, `/explain`,
 * `/history`.
 */
export function clusterRoutes(app: App, { node, history }: Sources): void {
  // Every node has the channel of texts. It is listed where it is used, so that other clusters get
  // the answers that their scripts know.
  const isListed = ({ channel }: { readonly channel: string }): boolean =>
    channel !== 'shared_db' ||
    node.channels().some((own) => own.channel === channel && own.keys > 0)
  app.get(
    '/members',
    about('listMembers', 'All servers of the cluster', listOf(schemas.Member)),
    () =>
      node.members().map((view, _, all) => {
        const { facts, roundTripMs = null, ...member } = view
        const { version = null, page = null } = facts
        const asterisk =
          (['connected', 'silent'] as const).find((word) => word === facts['asterisk']) ?? null
        const connections = connectionsOf(view, all)
        return {
          ...member,
          channels: member.channels.filter(isListed),
          roundTripMs,
          version,
          page,
          asterisk,
          connections,
        }
      }),
  )
  app.get(
    '/channels',
    about('listChannels', 'The kinds of state that are shared', listOf(schemas.Channel)),
    () => node.channels().filter(isListed),
  )
  app.get(
    '/check',
    about('check', 'Compares this node with all other servers', schemas.Check),
    async () => {
      const waitMs = Math.max(
        checkMaxMs,
        ...node
          .members()
          .map(({ distance, silenceMaxMs }) => (distance === 'far' ? silenceMaxMs : 0)),
      )
      const report = await node.check({ signal: AbortSignal.timeout(waitMs) })
      const hasDevices = node
        .channels()
        .some((role) => role.channel === 'device_state' && role.subscribe)
      const note = hasDevices
        ? sameNumberNote(node.entries('device_state'), node.members())
        : undefined
      return { ...report, notes: [...(note === undefined ? [] : [note]), ...leftoverNotes(node)] }
    },
  )
  const changes = { querystring: Type.Object({ changes: Type.Integer({ default: 20 }) }) }
  app.post(
    '/roundTrips',
    about(
      'timeRoundTrips',
      'Measures how long changes take to each server',
      schemas.RoundTrips,
      changes,
    ),
    ({ query }, reply) => {
      const gone = new AbortController()
      reply.raw.once('close', () => gone.abort())
      return node.roundTrips({ changes: query.changes, signal: gone.signal })
    },
  )
  const params = pathEnd('The device, mailbox or other key')
  const channel = Type.String({ default: 'device_state' })
  const key = { params, querystring: Type.Object({ channel }) }
  app.get(
    '/explain/*',
    about(
      'explain',
      'What each server reports for a key, and which rule decided',
      schemas.Explanation,
      key,
    ),
    ({ params, query }) => {
      const explanation = node.explain(query.channel, keyOf(node, query.channel, params['*']))
      const note =
        query.channel === 'device_state'
          ? sameNumberNote(explanation.entries, node.members())
          : undefined
      const rule = [
        explanation.rule,
        ...(note === undefined ? [] : [note]),
        ...leftoverNotes(node, explanation.key),
      ].join(' ')
      return { ...explanation, rule, value: explanation.value ?? null }
    },
  )
  const past = {
    params,
    querystring: Type.Object({
      channel,
      since: Type.Optional(Type.String({ format: 'date-time' })),
    }),
  }
  app.get(
    '/history/*',
    about('getHistory', 'What each server reported for a key, and when', schemas.History, past),
    ({ params, query }) => {
      const name = keyOf(node, query.channel, params['*'])
      // Throws if this node does not subscribe to the channel.
      node.get(query.channel, name)
      return history.of(
        query.channel,
        name,
        query.since === undefined ? 0 : Date.parse(query.since),
      )
    },
  )
}

/** The key that people mean. A mailbox without a context is in `default`, as in Asterisk. */
export function keyOf(node: Node, channel: string, written: string): string {
  if (channel === 'mwi') return parseMailbox(written)
  return channel === 'device_state'
    ? deviceName(written, (name) => node.get('device_state', name) !== undefined)
    : written
}

/** Asterisk's `/deviceStates`: reads the cluster state, and writes what this server reports. */
export function deviceStateRoutes(app: App, { node }: Sources): void {
  const params = pathEnd('The device, such as `Custom:night`')
  const search = {
    querystring: Type.Object({
      pattern: Type.Optional(Type.String({ description: '`*` matches any string.' })),
    }),
  }
  const value = {
    params,
    querystring: Type.Object({
      deviceState: Type.String({ description: 'Such as INUSE, in any case.' }),
      ttlMs: schemas.ttlMs,
    }),
  }
  app.get(
    '/deviceStates',
    about(
      'listDeviceStates',
      'The cluster state of all devices',
      listOf(schemas.DeviceState),
      search,
    ),
    ({ query: { pattern = '*' } }) => {
      const written = node.list('device_state', pattern)
      const found = written.length > 0 ? written : node.list('device_state', deviceName(pattern))
      return found.map(({ key, value }) => ({ name: key, state: value }))
    },
  )
  app.get(
    '/deviceStates/*',
    about('getDeviceState', 'The cluster state of a device', schemas.DeviceState, { params }),
    ({ params }) => {
      const name = keyOf(node, 'device_state', params['*'])
      // As in Asterisk, a device that no live server reports is INVALID.
      return { name, state: node.get('device_state', name) ?? 'INVALID' }
    },
  )
  app.put(
    '/deviceStates/*',
    does('setDeviceState', 'Sets what this server reports for a device', value),
    async ({ params, query }, reply) => {
      const name = deviceName(params['*'])
      await node.set('device_state', name, parseDeviceState(query.deviceState), {
        ttlMs: query.ttlMs,
      })
      // An earlier release can have kept the device as it was typed.
      if (name !== params['*']) await node.unset('device_state', params['*'])
      return reply.code(204).send(null)
    },
  )
  app.delete(
    '/deviceStates/*',
    does(
      'unsetDeviceState',
      'Withdraws what this server reports for a device. Under `latest`, deletes its state on all servers',
      {
        params,
      },
    ),
    async ({ params }, reply) => {
      const found = await Promise.all(
        [...new Set([deviceName(params['*']), params['*']])].map((name) =>
          node.unset('device_state', name),
        ),
      )
      if (found.includes(true)) return reply.code(204).send(null)
      throw notFound(`this server does not report the device ${params['*']}`)
    },
  )
}

/** Asterisk's `/mailboxes`. */
export function mailboxRoutes(app: App, { node }: Sources): void {
  const params = pathEnd('The mailbox, such as `100@default`')
  const count = Type.Integer({ minimum: 0, maximum: messagesMax })
  const counts = { params, querystring: Type.Object({ oldMessages: count, newMessages: count }) }
  const view = (name: string, { oldMessages, newMessages }: MailboxCounts): schemas.Mailbox => ({
    name,
    old_messages: oldMessages,
    new_messages: newMessages,
  })
  app.get(
    '/mailboxes',
    about('listMailboxes', 'The message counts of all mailboxes', listOf(schemas.Mailbox)),
    () => node.list('mwi').map(({ key, value }) => view(key, value)),
  )
  app.get(
    '/mailboxes/*',
    about('getMailbox', 'The message counts of a mailbox', schemas.Mailbox, { params }),
    ({ params }) => {
      const name = parseMailbox(params['*'])
      const known = node.get('mwi', name)
      if (known !== undefined) return view(name, known)
      throw notFound(`no live server reports the mailbox ${name}`)
    },
  )
  app.put(
    '/mailboxes/*',
    does('setMailbox', 'Sets what this server reports for a mailbox', counts),
    async ({ params, query }, reply) => {
      await node.set('mwi', parseMailbox(params['*']), query)
      return reply.code(204).send(null)
    },
  )
  app.delete(
    '/mailboxes/*',
    does('unsetMailbox', 'Deletes the message counts of a mailbox on all servers', { params }),
    async ({ params }, reply) => {
      // Earlier releases kept a mailbox without a context as it was written.
      const found = await Promise.all(
        [...new Set([parseMailbox(params['*']), params['*']])].map((name) =>
          node.unset('mwi', name),
        ),
      )
      if (found.includes(true)) return reply.code(204).send(null)
      throw notFound(`no server reports the mailbox ${params['*']}`)
    },
  )
}

/** `/events`: what happens, as it happens. */
export function eventRoute(app: App, { streams }: Sources): void {
  const querystring = Type.Object({
    types: Type.String({
      default: 'change,member,alarm',
      description: `Any of ${schemas.eventTypes.join(', ')}, with commas between.`,
    }),
    channel: Type.Optional(Type.String({ description: 'Default: all channels.' })),
    pattern: Type.String({
      default: '*',
      description: 'Only keys that match. `*` matches any string.',
    }),
    snapshot: Type.Boolean({
      default: false,
      description: 'Whether the cluster state comes first.',
    }),
    gatherMs: Type.Integer({
      default: 8,
      minimum: 0,
      maximum: 1000,
      description: 'Events within this time are sent together.',
    }),
    lastEventId: Type.Optional(
      Type.String({ maxLength: 64, description: 'The same as the header Last-Event-ID.' }),
    ),
    past: Type.Integer({
      default: 0,
      minimum: 0,
      maximum: 1000,
      description: 'Begin with so many events that happened before.',
    }),
    reader: Type.Optional(
      Type.String({
        maxLength: 64,
        description:
          'Identifies the client. Of the streams with the same string, only the newest 4 stay open.',
      }),
    ),
  })
  const summary =
    'Server-sent events until the node stops: change, entry, member, alarm, snapshot, reset, end. With the ID of the last event that it has ' +
    'seen, a reader gets what it missed, or `reset` and the cluster state'
  const event = Type.Union([
    schemas.ChangeEvent,
    schemas.EntryEvent,
    schemas.MemberEvent,
    schemas.AlarmEvent,
  ])
  const stream = {
    description:
      'The `data` of each event is JSON. It has this shape for change, entry, member and alarm.',
    content: { 'text/event-stream': { schema: Type.Unsafe<Readable>(event) } },
  }
  app.get(
    '/events',
    {
      schema: {
        operationId: 'getEvents',
        summary,
        querystring,
        response: { 200: stream, default: failure },
      },
      exposeHeadRoute: false,
    },
    async ({ query, headers }, reply) => {
      const types = new Set(query.types.split(',').map(parseEventType))
      const header = headers['last-event-id']
      const lastEventId = query.lastEventId ?? (typeof header === 'string' ? header : undefined)
      reply.type('text/event-stream; charset=utf-8').header('x-accel-buffering', 'no')
      return reply.send(streams.open({ ...query, types, lastEventId }, reply.raw))
    },
  )
}

function parseEventType(text: string): schemas.EventType {
  const type = schemas.eventTypes.find((known) => known === text)
  if (type !== undefined) return type
  throw invalid(
    `"${text.slice(0, 40)}" is not a type of event: use ${schemas.eventTypes.join(', ')}`,
  )
}

/**
 * For process supervisors and load balancers: `/healthz` (the process answers), `/readyz` (it has
 * the states of the others).
 */
export function healthRoutes(app: App, { node }: Sources): void {
  const status = Type.Object({ status: Type.String() })
  app.get('/healthz', about('getHealth', 'Whether the node answers', status), () => ({
    status: node.status,
  }))
  app.get(
    '/readyz',
    about('getReadiness', 'Whether the node has the states of the other servers', status),
    () => {
      if (node.status !== 'running')
        throw new LampfieldError('not-running', `the node is ${node.status}`)
      if (node.hasJoined()) return { status: node.status }
      throw new LampfieldError('not-running', 'the node is still looking for the other servers')
    },
  )
}
