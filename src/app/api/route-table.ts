/**
 * Declares each route of the HTTP API once. The server registers its handlers against this table,
 * and the CLI's client and the web UI build their requests from it, so a mismatch does not compile.
 *
 * A row gives its schemas as functions of the module `schemas.ts`. Only the server calls them, so
 * the clients get the types without loading the schemas.
 */
import type { Static, TObject, TSchema } from 'typebox'
import type * as schemas from './schemas.ts'

/**
 * Path prefix of the JSON API. Health checks, metrics, the web UI and the plain-text routes for
 * Asterisk's dialplan don't use this prefix.
 */
export const apiRoot = '/api/v1'

/** The most values in one import, which is the default of the setting `entries_max`. */
export const maxImportValues = 250_000

type Schemas = typeof schemas

export interface Route {
  readonly method: 'GET' | 'PUT' | 'POST' | 'DELETE'
  /**
   * A `*` at the end stands for a key, such as `PJSIP/100`. It is a wildcard, because keys contain
   * slashes and not every client encodes slashes.
   */
  readonly path: string
  readonly summary: string
  /** The description of the key in the path. */
  readonly key?: string
  /** The parameters. PUT and POST also accept them in a JSON or form body. */
  readonly query?: (s: Schemas) => TObject
  readonly body?: (s: Schemas) => TObject
  /** The response, or each item of a stream. A route without it responds with 204 No Content. */
  readonly response?: (s: Schemas) => TSchema
  /** The format of the response, unless it is JSON. */
  readonly format?: { readonly contentType: string; readonly description: string }
  /** How long a client waits, if not for `defaultTimeoutMs`. */
  readonly timeoutMs?: number
  /** Whether the response can be delayed until the node has joined its cluster. */
  readonly awaitsJoin?: boolean
}

/** A daemon responds to an ordinary request within milliseconds. */
const defaultTimeoutMs = 5000
/** A daemon waits for other servers for up to a minute. */
const clusterTimeoutMs = 65_000

/** The columns shared by the routes that change many shared values, and stream their progress. */
const bulkColumns = {
  path: `${apiRoot}/db`,
  response: (s) => s.Progress,
  format: {
    contentType: 'application/x-ndjson',
    description:
      'One JSON object on each line. The last one has `done` equal to `total`, or a `code` and a `detail` if the work failed.',
  },
  // Each operation takes seconds, and may be queued behind others.
  timeoutMs: 600_000,
  awaitsJoin: true,
} as const satisfies Partial<Route>

const keys = {
  any: 'The device, mailbox or other key',
  channel: 'The channel, such as `mwi`',
  device: 'The device, such as `Custom:night`',
  phone: 'The device, such as `PJSIP/100`',
  mailbox: 'The mailbox, such as `100@default`',
  value: 'The family and the key, such as `desk/100`',
}

/** The routes by their OpenAPI operation ID, in the order of the OpenAPI description. */
const table = {
  getNode: {
    method: 'GET',
    path: `${apiRoot}/node`,
    summary: 'The status of this node',
    response: (s) => s.NodeInfo,
  },
  listSettings: {
    method: 'GET',
    path: `${apiRoot}/settings`,
    summary: 'All settings, and where each value comes from',
    response: (s) => s.listOf(s.Setting),
  },
  getStats: {
    method: 'GET',
    path: `${apiRoot}/stats`,
    summary: 'All counters and gauges',
    response: (s) => s.Stats,
  },
  getLogLevel: {
    method: 'GET',
    path: `${apiRoot}/logLevel`,
    summary: 'The log level',
    response: (s) => s.LogLevelView,
  },
  setLogLevel: {
    method: 'PUT',
    path: `${apiRoot}/logLevel`,
    summary: 'Changes the log level, until the configuration is reloaded',
    query: (s) => s.LogLevelView,
  },
  getAsterisk: {
    method: 'GET',
    path: `${apiRoot}/asterisk`,
    summary: 'The SIP bridge to the local Asterisk',
    response: (s) => s.Asterisk,
  },
  listHints: {
    method: 'GET',
    path: `${apiRoot}/hints`,
    summary: 'The hints, and the extension state that phones show for each',
    response: (s) => s.listOf(s.Hint),
  },

  listMembers: {
    method: 'GET',
    path: `${apiRoot}/members`,
    summary: 'All servers of the cluster',
    response: (s) => s.listOf(s.Member),
  },
  forgetServer: {
    method: 'DELETE',
    path: `${apiRoot}/members/*`,
    summary:
      'Removes a decommissioned server from the member lists of all nodes, and deletes the mailboxes that only it reported',
    key: 'The name or entity ID of a server that is dead or has left',
    response: (s) => s.nothing,
    timeoutMs: clusterTimeoutMs,
    awaitsJoin: true,
  },
  check: {
    method: 'GET',
    path: `${apiRoot}/check`,
    summary: 'Compares this node with all other servers',
    response: (s) => s.Check,
    timeoutMs: clusterTimeoutMs,
    awaitsJoin: true,
  },
  timeRoundTrips: {
    method: 'POST',
    path: `${apiRoot}/roundTrips`,
    summary: 'Measures how long changes take to each server',
    query: (s) => s.RoundTripsQuery,
    response: (s) => s.RoundTrips,
    timeoutMs: clusterTimeoutMs,
  },

  listChannels: {
    method: 'GET',
    path: `${apiRoot}/channels`,
    summary: 'The kinds of state that are shared, also those that only other members have',
    response: (s) => s.listOf(s.Channel),
  },
  listKeys: {
    method: 'GET',
    path: `${apiRoot}/channels/*`,
    summary: 'The keys of a channel with their values, or else with their entries',
    key: keys.channel,
    query: (s) => s.KeysQuery,
    response: (s) => s.listOf(s.KeyView),
    timeoutMs: clusterTimeoutMs,
    awaitsJoin: true,
  },
  listEntries: {
    method: 'GET',
    path: `${apiRoot}/entries`,
    summary: 'What each server reports',
    query: (s) => s.EntriesQuery,
    response: (s) => s.listOf(s.EntryView),
  },
  explain: {
    method: 'GET',
    path: `${apiRoot}/explain/*`,
    summary: 'What each server reports for a key, and which rule decided',
    key: keys.any,
    query: (s) => s.ExplainQuery,
    response: (s) => s.Explanation,
  },
  getHistory: {
    method: 'GET',
    path: `${apiRoot}/history/*`,
    summary: 'What each server reported for a key, and when',
    key: keys.any,
    query: (s) => s.HistoryQuery,
    response: (s) => s.History,
  },

  listDeviceStates: {
    method: 'GET',
    path: `${apiRoot}/deviceStates`,
    summary: 'The cluster state of all devices',
    query: (s) => s.DeviceStatesQuery,
    response: (s) => s.listOf(s.DeviceState),
    timeoutMs: clusterTimeoutMs,
    awaitsJoin: true,
  },
  getDeviceState: {
    method: 'GET',
    path: `${apiRoot}/deviceStates/*`,
    summary: 'The cluster state of a device',
    key: keys.device,
    response: (s) => s.DeviceState,
  },
  setDeviceState: {
    method: 'PUT',
    path: `${apiRoot}/deviceStates/*`,
    summary: 'Sets what this server reports for a device',
    key: keys.device,
    query: (s) => s.SetDeviceStateQuery,
  },
  unsetDeviceState: {
    method: 'DELETE',
    path: `${apiRoot}/deviceStates/*`,
    summary:
      'Withdraws what this server reports for a device. If the device matches a `latest` pattern, deletes its state on all servers',
    key: keys.device,
  },

  listMailboxes: {
    method: 'GET',
    path: `${apiRoot}/mailboxes`,
    summary: 'The message counts of all mailboxes',
    response: (s) => s.listOf(s.Mailbox),
    timeoutMs: clusterTimeoutMs,
    awaitsJoin: true,
  },
  getMailbox: {
    method: 'GET',
    path: `${apiRoot}/mailboxes/*`,
    summary: 'The message counts of a mailbox',
    key: keys.mailbox,
    response: (s) => s.Mailbox,
  },
  setMailbox: {
    method: 'PUT',
    path: `${apiRoot}/mailboxes/*`,
    summary: 'Sets what this server reports for a mailbox',
    key: keys.mailbox,
    query: (s) => s.SetMailboxQuery,
  },
  unsetMailbox: {
    method: 'DELETE',
    path: `${apiRoot}/mailboxes/*`,
    summary: 'Deletes the message counts of a mailbox on all servers',
    key: keys.mailbox,
  },

  getEvents: {
    method: 'GET',
    path: `${apiRoot}/events`,
    summary:
      'Server-sent events until the node stops: change, entry, owner, member, alarm, snapshot, reset, end. A client that sends the ID of its last ' +
      'event receives the events that it missed, or `reset` and the cluster state',
    query: (s) => s.EventsQuery,
    response: (s) => s.StreamedEvent,
    format: {
      contentType: 'text/event-stream',
      description:
        'The `data` of each event is JSON. It has this shape for change, entry, owner, member and alarm.',
    },
    // No timeout: a stream lasts until one side closes it.
    timeoutMs: 0,
  },

  whereIsDevice: {
    method: 'GET',
    path: `${apiRoot}/where/*`,
    summary: 'The servers where a device can be reached now, the best one first',
    key: keys.phone,
    query: (s) => s.WhereQuery,
    response: (s) => s.listOf(s.DeviceLocation),
  },
  whereIsDeviceText: {
    method: 'GET',
    path: '/where/*',
    summary: 'The servers where a device can be reached, as plain text for a dialplan',
    key: keys.phone,
    query: (s) => s.WhereQuery,
    response: (s) => s.text,
    format: {
      contentType: 'text/plain',
      description:
        'Names of servers, the best one first, separated by commas: `pbx2,pbx3`. `none` if the device cannot be reached on any server.',
    },
  },

  listValues: {
    method: 'GET',
    path: `${apiRoot}/db`,
    summary: 'The shared values of a family',
    query: (s) => s.ValuesQuery,
    response: (s) => s.listOf(s.DatabaseValue),
    timeoutMs: clusterTimeoutMs,
    awaitsJoin: true,
  },
  getValue: {
    method: 'GET',
    path: `${apiRoot}/db/*`,
    summary: 'The shared value of a key',
    key: keys.value,
    response: (s) => s.VersionedValue,
  },
  putValue: {
    method: 'PUT',
    path: `${apiRoot}/db/*`,
    summary: 'Sets the shared value of a key on all servers',
    key: keys.value,
    query: (s) => s.PutValueQuery,
  },
  deleteValue: {
    method: 'DELETE',
    path: `${apiRoot}/db/*`,
    summary: 'Deletes a key on all servers',
    key: keys.value,
  },
  getValueText: {
    method: 'GET',
    path: '/db/*',
    summary: 'The shared value of a key, for a dialplan',
    key: keys.value,
    response: (s) => s.text,
    format: {
      contentType: 'text/plain',
      description:
        'The value as plain text. Empty if the key does not exist, as with Asterisk’s DB() function.',
    },
  },
  putValueText: {
    method: 'POST',
    path: '/db/*',
    summary: 'Sets the shared value of a key from a dialplan. An empty value deletes the key',
    key: keys.value,
    query: (s) => s.PutValueQuery,
    response: (s) => s.text,
    format: { contentType: 'text/plain', description: '`ok`' },
  },
  importValues: {
    ...bulkColumns,
    method: 'POST',
    summary:
      'Sets many shared values on all servers, or none if any is rejected. Skips expired values, the CF family, and the DND family unless `family` names it',
    query: (s) => s.ImportQuery,
    body: (s) => s.valuesBody(maxImportValues),
  },
  replaceValues: {
    ...bulkColumns,
    method: 'PUT',
    summary: 'Replaces the values of a family on all servers, and writes only the differences',
    query: (s) => s.FamilyQuery,
    body: (s) => s.valuesBody(maxImportValues),
  },
  deleteValues: {
    ...bulkColumns,
    method: 'DELETE',
    summary: 'Deletes all keys of a family on all servers',
    query: (s) => s.FamilyQuery,
  },

  getHealth: {
    method: 'GET',
    path: '/healthz',
    summary: 'Liveness check: whether the node responds',
    response: (s) => s.Health,
  },
  getReadiness: {
    method: 'GET',
    path: '/readyz',
    summary: 'Readiness check: whether the node has the states of the other servers',
    response: (s) => s.Health,
  },
} as const satisfies Record<string, Route>

export type RouteId = keyof typeof table
export const routes: Readonly<Record<RouteId, Route>> = table

/** The routes whose rows have these columns. */
export type RouteWith<Columns> = {
  [Id in RouteId]: (typeof table)[Id] extends Columns ? Id : never
}[RouteId]
export type JsonRoute = Exclude<RouteId, RouteWith<{ format: object }>>

/** The schema in one column of a route's row. */
type SchemaOf<Id extends RouteId, Column extends string> =
  (typeof table)[Id] extends Record<Column, (s: Schemas) => infer Schema extends TSchema>
    ? Schema
    : never

/** The parameters as a handler receives them, with the defaults filled in. */
export type QueryOf<Id extends RouteId> = Static<SchemaOf<Id, 'query'>>
export type BodyOf<Id extends RouteId> = Static<SchemaOf<Id, 'body'>>
export type ResponseOf<Id extends RouteId> =
  Id extends RouteWith<{ response: unknown }> ? Static<SchemaOf<Id, 'response'>> : void

/** The parameters as a client sends them. Those that are optional or have a default can be omitted. */
type SentQuery<Schema> =
  Schema extends TObject<infer Properties>
    ? { readonly [Name in keyof Properties]?: Static<Properties[Name]> | undefined } & {
        readonly [
          Name in keyof Properties as Properties[Name] extends schemas.Omissible ? never : Name
        ]: Static<Properties[Name]>
      }
    : never

/** What a client supplies for a request to a route. */
export type RequestOf<Id extends RouteId> = {
  /** Replaces the timeout of the route. */
  readonly timeoutMs?: number
} & (Id extends RouteWith<{ key: string }> ? { readonly key: string } : unknown) &
  (Id extends RouteWith<{ query: unknown }>
    ? { readonly query: SentQuery<SchemaOf<Id, 'query'>> }
    : unknown) &
  (Id extends RouteWith<{ body: unknown }> ? { readonly body: BodyOf<Id> } : unknown)

export const timeoutMsOf = (id: RouteId): number => routes[id].timeoutMs ?? defaultTimeoutMs

export interface HttpRequest {
  readonly method: Route['method']
  readonly path: string
  readonly parameters: URLSearchParams
  readonly body: object | undefined
  readonly timeoutMs: number
}

/** Combines a route's row with a client's arguments. */
export function buildRequest<Id extends RouteId>(id: Id, request: RequestOf<Id>): HttpRequest {
  const { method, path } = routes[id]
  const { key = '', query = {}, body } = request as { key?: string; query?: object; body?: object }

  const parameters = new URLSearchParams()
  for (const [name, value] of Object.entries(query)) {
    if (value !== undefined) parameters.set(name, String(value))
  }
  return {
    method,
    path: path.replace('*', () => encodeKeyForPath(key)),
    parameters,
    body,
    timeoutMs: request.timeoutMs ?? timeoutMsOf(id),
  }
}

/**
 * Percent-encodes a key for a URL path. Slashes are normally left alone, because Apache responds to
 * `%2F` with 404 by default. They are encoded only in keys such as `a/../b` or `a//b`, which URL
 * parsers and proxies would normalise to a different key.
 */
function encodeKeyForPath(key: string): string {
  const segments = key.split('/')
  const wouldBeNormalised = segments.some((segment) => ['', '.', '..'].includes(segment))
  return segments.map(encodeURIComponent).join(wouldBeNormalised ? '%2F' : '/')
}
