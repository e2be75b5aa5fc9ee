/** The client with which commands ask a node over HTTP. */
import type { IncomingHttpHeaders, IncomingMessage } from 'node:http'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { text as readAll } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import type { LogLevel } from '../../cluster/environment.ts'
import type { DeviceState as State } from '../../model/device-state.ts'
import { maxDatabaseValueLength } from '../../model/database.ts'
import { invalidArgument, LampfieldError, messageOf, type ErrorCode } from '../../model/error.ts'
import type { MailboxCounts } from '../../model/mailbox.ts'
import { maxNameBytes } from '../../model/name.ts'
import { ifNotFound } from './fallbacks.ts'
import { encodeKeyForPath } from './path.ts'
import { requestLocal } from './request.ts'
import {
  remoteStatusError,
  requestRemote,
  remoteUnreachableError,
  type RemoteNode,
} from './remote.ts'
import type {
  Channel,
  Check,
  DatabaseValue,
  DeviceState,
  EndEvent,
  EntryView,
  EventType,
  Explanation,
  Hint,
  History,
  LogLevelView,
  Mailbox,
  Member,
  NodeInfo,
  DeviceLocation,
  Problem,
  Progress,
  ResetEvent,
  RoundTrips,
  Setting,
  SnapshotEvent,
  Stats,
  StreamedEvent,
} from '../schemas.ts'

/** All routes but the health checks, the metrics and the page begin with it. */
export const apiRoot = '/api/v1'

/**
 * Grows when an older command would misread a response. Every response has it in the header
 * `lampfield-api`.
 */
export const apiVersion = '2'

/** A local node answers within milliseconds. */
const responseTimeoutMs = 5000
/** The node waits up to a minute for other members: in a check, and until it has joined. */
const clusterRequestTimeoutMs = 65_000
/**
 * The node waits two seconds for each change of a round trip, and as long for the request before
 * it.
 */
const timeoutPerChangeMs = 5000
/** An import or the deletion of a family takes seconds, and can wait for another one. */
const bulkTimeoutMs = 600_000

/** A request that has waited this long for the node to join says so. */
const waitNoticeDelayMs = 1500

const lengthLimitsMessage = `a name has at most ${maxNameBytes} bytes, and a value at most ${maxDatabaseValueLength} characters`

/** Between two attempts to connect with a node that has stopped. */
const reconnectDelayMs = 1000

/**
 * The shortest limit of an operating system (macOS). Node.js cuts longer paths without an error.
 */
const maxSocketPathBytes = 103

/** The unix socket of the node that runs with this data directory. */
export function controlSocketPath(dataDirectory: string): string {
  const path = join(dataDirectory, 'control.sock')
  if (Buffer.byteLength(path) <= maxSocketPathBytes) return path
  throw new LampfieldError(
    'data-directory-unusable',
    `the path ${dataDirectory} is too long for a unix socket: use at most 90 bytes`,
  )
}

export interface EventSubscription {
  /** `*` matches any string. */
  readonly pattern?: string | undefined
  readonly channel?: string | undefined
  /** Default: all but `entry`. */
  readonly types?: readonly EventType[]
  /** Whether the cluster state comes first. */
  readonly snapshot?: boolean
  readonly signal?: AbortSignal
}

/** After `reset` a snapshot follows: this reader was too slow, and events were lost. */
type ReceivedEvent = StreamedEvent | SnapshotEvent | ResetEvent | EndEvent

type Query = Readonly<Record<string, string | number | undefined>>

interface ApiRequestOptions {
  readonly method?: 'GET' | 'PUT' | 'POST' | 'DELETE'
  readonly query?: Query
  /** It is sent as JSON. */
  readonly body?: object
  /** The request fails after this time without any data. A slow transfer can take longer. */
  readonly timeoutMs?: number
}

/**
 * Asks a running node. Every method rejects with a `LampfieldError`, with `not-running` if no node
 * answers.
 */
export class ApiClient {
  /** Without `remote` it is the node on this machine that runs with the data directory. */
  constructor(
    readonly dataDirectory: string,
    readonly remote?: RemoteNode,
    readonly onWait?: (waitingFor: string) => void,
  ) {}

  node = (): Promise<NodeInfo> => this.#request('/node')
  settings = (): Promise<Setting[]> => this.#request('/settings')
  stats = (): Promise<Stats> => this.#request('/stats')
  members = (): Promise<Member[]> => this.#request('/members')
  channels = (): Promise<Channel[]> => this.#request('/channels')
  hints = (): Promise<Hint[]> => this.#request('/hints')
  check = (): Promise<Check> => this.#requestSlow('/check')
  /** The state of the SIP bridge. Rejects with `not-found` in a node without one. */
  asterisk = <Status>(): Promise<Status> => this.#request('/asterisk')

  logLevel = (): Promise<LogLevelView> => this.#request('/logLevel')
  /** Lasts until the node is restarted or reads its configuration again. */
  setLogLevel = (level: LogLevel): Promise<void> =>
    this.#request('/logLevel', { method: 'PUT', query: { level } })

  /** The servers where a device can be reached now, the best one first. */
  locateDevice = (device: string): Promise<DeviceLocation[]> =>
    this.#request(`/where/${encodeKeyForPath(device)}`)

  /** What a server reports, or what it reported last if it is dead. By its name or entity ID. */
  entries = (server: string, pattern?: string): Promise<EntryView[]> =>
    this.#request('/entries', { query: { server, pattern } })
  /**
   * Drops a server that is dead or has left from the lists of all nodes. False if there is none of
   * this name.
   */
  forget = (server: string): Promise<boolean> =>
    this.#requestSlow(`/members/${encodeKeyForPath(server)}`, { method: 'DELETE' }).then(
      () => true,
      ifNotFound(false),
    )

  /**
   * Changes a device of its own this many times, and measures how long each change takes to every
   * connected member.
   */
  roundTrips = (changes: number): Promise<RoundTrips> =>
    this.#request('/roundTrips', {
      method: 'POST',
      query: { changes },
      timeoutMs: clusterRequestTimeoutMs + changes * timeoutPerChangeMs,
    })

  explain = (channel: string, key: string): Promise<Explanation> =>
    this.#request(`/explain/${encodeKeyForPath(key)}`, { query: { channel } })

  /** What the servers reported for the key since a time. Default: all that the node still knows. */
  history = (channel: string, key: string, since?: Date): Promise<History> =>
    this.#request(`/history/${encodeKeyForPath(key)}`, {
      query: { channel, since: since?.toISOString() },
    })

  deviceStates = (pattern?: string): Promise<DeviceState[]> =>
    this.#request('/deviceStates', { query: { pattern } })
  deviceState = (name: string): Promise<DeviceState> =>
    this.#request(`/deviceStates/${encodeKeyForPath(name)}`)
  setDeviceState = (name: string, deviceState: State, ttlMs?: number): Promise<void> =>
    this.#request(`/deviceStates/${encodeKeyForPath(name)}`, {
      method: 'PUT',
      query: { deviceState, ttlMs },
    })
  /** False if this server had not set the device. */
  unsetDeviceState = (name: string): Promise<boolean> =>
    this.#deleteIfExists(`/deviceStates/${encodeKeyForPath(name)}`)

  values = (family?: string): Promise<DatabaseValue[]> =>
    this.#requestSlow('/db', { query: { family } })
  /** Undefined if there is no such key. */
  value = (key: string): Promise<DatabaseValue | undefined> =>
    this.#request<DatabaseValue>(`/db/${encodeKeyForPath(key)}`).catch(ifNotFound(undefined))
  putValue = (key: string, value: string, ttlMs?: number): Promise<void> =>
    this.#request(`/db/${encodeKeyForPath(key)}`, { method: 'PUT', query: { value, ttlMs } })
  /** False if there was no such key. */
  deleteValue = (key: string): Promise<boolean> =>
    this.#deleteIfExists(`/db/${encodeKeyForPath(key)}`)
  /** Writes nothing if the node refuses one of the values. Resolves with the last progress. */
  importValues = (
    values: readonly DatabaseValue[],
    onProgress?: (progress: Progress) => void,
  ): Promise<Progress> => this.#requestBulk({ method: 'POST', body: { values } }, onProgress)
  /** Makes these values the whole content of a family. */
  replaceValues = (
    family: string,
    values: readonly DatabaseValue[],
    onProgress?: (progress: Progress) => void,
  ): Promise<Progress> =>
    this.#requestBulk({ method: 'PUT', query: { family }, body: { values } }, onProgress)
  deleteValues = (family: string, onProgress?: (progress: Progress) => void): Promise<Progress> =>
    this.#requestBulk({ method: 'DELETE', query: { family } }, onProgress)

  mailboxes = (): Promise<Mailbox[]> => this.#request('/mailboxes')
  /** Undefined if no counts are known for the mailbox. */
  mailbox = (name: string): Promise<Mailbox | undefined> =>
    this.#request<Mailbox>(`/mailboxes/${encodeKeyForPath(name)}`).catch(ifNotFound(undefined))
  setMailbox = (name: string, { newMessages, oldMessages }: MailboxCounts): Promise<void> =>
    this.#request(`/mailboxes/${encodeKeyForPath(name)}`, {
      method: 'PUT',
      query: { newMessages, oldMessages },
    })
  /** Deletes a mailbox on all servers. False if no server had set it. */
  unsetMailbox = (name: string): Promise<boolean> =>
    this.#deleteIfExists(`/mailboxes/${encodeKeyForPath(name)}`)

  /**
   * Subscribes. When the promise resolves, no later event is missed. The events finish after `end`
   * when the node stops, finish at once when the signal is aborted, and throw if the connection
   * breaks.
   */
  async events(subscription: EventSubscription = {}): Promise<AsyncIterable<ReceivedEvent>> {
    return this.#openEventStream(subscription)
  }

  /**
   * The same, but without an end: it connects again after a restart of the node. `onConnection`
   * hears of each interruption and of its end. The event `reset` follows if events were lost.
   * Throws if the first connection fails, or if the node refuses one.
   */
  async *followEvents(
    subscription: EventSubscription,
    onConnectionChange: (isConnected: boolean) => void,
  ): AsyncGenerator<ReceivedEvent> {
    let lastEventId: string | undefined
    let hasBeenConnected = false
    for (let isConnected = true; ; await sleep(reconnectDelayMs)) {
      try {
        const events = await this.#openEventStream(
          subscription,
          lastEventId,
          (id) => (lastEventId = id),
        )
        if (!isConnected) onConnectionChange((isConnected = true))
        hasBeenConnected = true
        yield* events
      } catch (error) {
        const isUnreachable =
          error instanceof LampfieldError &&
          (error.code === 'not-running' || error.code === 'peer-unreachable')
        if (!hasBeenConnected || !isUnreachable) throw error
      }
      if (subscription.signal?.aborted === true) return
      if (isConnected) onConnectionChange((isConnected = false))
    }
  }

  async #openEventStream(
    { pattern, channel, types, snapshot, signal }: EventSubscription,
    lastEventId?: string,
    onEventId = (_id: string): void => {},
  ): Promise<AsyncIterable<ReceivedEvent>> {
    const query = {
      pattern,
      channel,
      types: types?.join(','),
      snapshot: snapshot === true ? 'true' : undefined,
      lastEventId,
    }
    const response = await this.#sendRequest('/events', { query }, signal)
    if (response.statusCode !== 200) {
      throw problemError(JSON.parse(await readAll(response)) as Problem)
    }
    return readEvents(response, signal, onEventId)
  }

  async #requestBulk(
    options: ApiRequestOptions,
    onProgress?: (progress: Progress) => void,
  ): Promise<Progress> {
    const response = await this.#withJoinNotice(() =>
      this.#sendRequest('/db', { ...options, timeoutMs: bulkTimeoutMs }),
    )
    let lastReport: Progress | Problem | undefined
    let cause: unknown
    try {
      for await (const line of createInterface({ input: response })) {
        lastReport = JSON.parse(line) as Progress | Problem
        if ('done' in lastReport) onProgress?.(lastReport)
      }
    } catch (error) {
      // The connection broke. The last line says how far the node got.
      cause = error
    }
    if (lastReport !== undefined && 'detail' in lastReport) throw problemError(lastReport)
    if (lastReport !== undefined && lastReport.done === lastReport.total) return lastReport

    const reason = cause === undefined ? '' : ` (${messageOf(cause)})`
    throw new LampfieldError(
      'not-running',
      `the node stopped answering${reason}, and may have changed only some of the values: repeat the command`,
      { cause },
    )
  }

  #deleteIfExists(path: string): Promise<boolean> {
    return this.#request(path, { method: 'DELETE' }).then(() => true, ifNotFound(false))
  }

  /** For a request in which the node waits for others. */
  #requestSlow<Result>(path: string, options: ApiRequestOptions = {}): Promise<Result> {
    return this.#withJoinNotice(() =>
      this.#request(path, { ...options, timeoutMs: clusterRequestTimeoutMs }),
    )
  }

  /** A quick request first notices if the node hangs, and learns what the slow one may wait for. */
  async #withJoinNotice<Result>(send: () => Promise<Result>): Promise<Result> {
    const { waitingFor } = await this.node()
    if (waitingFor === undefined) return send()

    const noticeTimer = setTimeout(() => this.onWait?.(waitingFor), waitNoticeDelayMs)
    return send().finally(() => clearTimeout(noticeTimer))
  }

  async #request<Result>(path: string, options: ApiRequestOptions = {}): Promise<Result> {
    const response = await this.#sendRequest(path, { timeoutMs: responseTimeoutMs, ...options })
    const text = await readAll(response).catch((error: NodeJS.ErrnoException) => {
      throw this.#unreachableError(error)
    })
    const result: unknown = text === '' ? undefined : JSON.parse(text)
    if ((response.statusCode ?? 500) >= 400) throw problemError(result as Problem)
    return result as Result
  }

  #sendRequest(
    path: string,
    { method = 'GET', query = {}, body, timeoutMs = 0 }: ApiRequestOptions,
    signal?: AbortSignal,
  ): Promise<IncomingMessage> {
    const searchParams = new URLSearchParams()
    for (const [name, value] of Object.entries(query)) {
      if (value !== undefined) searchParams.set(name, String(value))
    }
    const target = `${apiRoot}${path}?${searchParams.toString()}`
    const { dataDirectory, remote } = this
    return new Promise((resolve, reject) => {
      const options = { method, agent: false, signal, timeout: timeoutMs }
      const outgoing =
        remote === undefined
          ? requestLocal(controlSocketPath(dataDirectory), target, options)
          : requestRemote(remote, target, options)

      let incoming: IncomingMessage | undefined
      outgoing.on('timeout', () => (incoming ?? outgoing).destroy(timeoutError(timeoutMs)))
      outgoing.on('error', (error) => reject(this.#unreachableError(error)))
      outgoing.on('response', (response) => {
        incoming = response
        const { statusCode, headers } = response
        // The node refuses a foreign origin or a write with a read-only token before it looks at
        // the path, and says why.
        const isFromNode =
          headers['lampfield-api'] === apiVersion ||
          (statusCode === 403 &&
            headers['content-type']?.startsWith('application/problem') === true)
        if (isFromNode) return resolve(response)
        response.destroy()
        reject(this.#unexpectedResponseError(response))
      })
      if (body !== undefined) outgoing.setHeader('content-type', 'application/json')
      outgoing.end(body && JSON.stringify(body))
    })
  }

  /** A response that does not come from the routes of this version. */
  #unexpectedResponseError({
    statusCode,
    statusMessage,
    headers,
  }: IncomingMessage): LampfieldError {
    if (headers['lampfield-api'] !== undefined) return versionMismatchError(headers)
    if (statusCode === 414 || statusCode === 431) {
      return invalidArgument(`the request is too long for the node: ${lengthLimitsMessage}`)
    }
    if (this.remote !== undefined) return remoteStatusError(this.remote, statusCode)
    return new LampfieldError(
      'peer-unreachable',
      `the node in ${this.dataDirectory} answers with HTTP ${statusCode} (${statusMessage})`,
    )
  }

  #unreachableError(cause: NodeJS.ErrnoException): LampfieldError {
    if (this.remote !== undefined) return remoteUnreachableError(this.remote, cause)
    const directory = this.dataDirectory
    const { code = '' } = cause
    // No directory, no socket, or only the socket of a process that was killed.
    if (['ENOENT', 'ENOTDIR', 'ECONNREFUSED', 'ENOTSOCK'].includes(code)) {
      return new LampfieldError(
        'not-running',
        `no node runs with data directory ${directory}: start the service with "systemctl start lampfield", or run "lampfield start"`,
        {
          cause,
        },
      )
    }
    if (code === 'EACCES' || code === 'EPERM') {
      return new LampfieldError(
        'data-directory-unusable',
        `the node in ${directory} belongs to another user: run this command as that user`,
        { cause },
      )
    }
    const reason =
      code === 'ETIMEDOUT'
        ? `does not answer: ${cause.message}`
        : `cannot be reached: ${cause.message}`
    return new LampfieldError('not-running', `the node in ${directory} ${reason}`, { cause })
  }
}

const timeoutError = (ms: number): Error =>
  Object.assign(new Error(`timeout after ${ms / 1000} s without data`), { code: 'ETIMEDOUT' })

function versionMismatchError(headers: IncomingHttpHeaders): LampfieldError {
  const version = String(headers['lampfield-version'] ?? 'of an unknown version')
  const reason = `the running node (${version}) and this command have different control interfaces: restart the node`
  return new LampfieldError('peer-unreachable', reason)
}

/**
 * The server's problem again as an error. Codes that only HTTP has (`not-found`) are kept: they are
 * for `ifNotFound` and for people.
 */
const problemError = ({ code, detail }: Problem): LampfieldError =>
  new LampfieldError(code as ErrorCode, detail)

/** The server-sent events of a response. */
async function* readEvents(
  response: IncomingMessage,
  signal: AbortSignal | undefined,
  onEventId: (id: string) => void,
): AsyncGenerator<ReceivedEvent> {
  let cause: unknown
  let incompleteBlock = ''
  response.setEncoding('utf8')
  try {
    for await (const chunk of response) {
      const blocks = (incompleteBlock + chunk).split('\n\n')
      incompleteBlock = blocks.pop() ?? ''
      for (const block of blocks) {
        const [, id] = /^id: (.*)$/m.exec(block) ?? []
        if (id !== undefined) onEventId(id)
        const data = /^data: (.*)$/m.exec(block)?.[1]
        if (data === undefined) continue
        const event = JSON.parse(data) as ReceivedEvent
        yield event
        if (event.type === 'end') return
      }
    }
  } catch (error) {
    cause = error
  }
  if (signal?.aborted === true) return
  throw new LampfieldError(
    'peer-unreachable',
    'the event stream broke: the node died, or this reader was too slow',
    { cause },
  )
}
