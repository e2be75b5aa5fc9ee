/** Serves the HTTP application on a socket in the data directory, and over TCP. */
import { chmod, rm } from 'node:fs/promises'
import type { IncomingMessage, RequestListener, ServerResponse } from 'node:http'
import { pause, systemClock, type Clock, type Log } from '../cluster/environment.ts'
import type { Node } from '../cluster/node.ts'
import type { Symptom } from '../model/condition.ts'
import { authorise } from './access.ts'
import { createApp, isFromDialplan, problemType } from './app.ts'
import { apiRoot, socketPath } from './client/client.ts'
import { EventStreams } from './events/streams.ts'
import { History } from './events/history.ts'
import { Listener, uploadMin } from './listener.ts'
import type { Program } from './routes/route.ts'
import type { Problem } from './schemas.ts'
import { readTokens, type HttpOptions, type Tokens } from './token.ts'

export interface ControlOptions extends Program {
  readonly log: Log
  readonly clock?: Clock
}

/** When the node stops, readers of event streams have this time to receive the last event. */
const lastEventMs = 100

interface TcpServer {
  readonly listener: Listener
  readonly options: HttpOptions
  tokens: Tokens
}

/**
 * Serves the control interface and the page of a started node: on a unix socket, and over TCP if
 * configured.
 */
export class ControlServer {
  readonly #clock: Clock
  readonly #history: History
  readonly #streams: EventStreams
  #handle: RequestListener = () => {}
  #socket: Listener | undefined
  #tcp: TcpServer | undefined
  /** Why the start could not serve the configured address. */
  #tcpError: Error | undefined
  #refused = 0

  constructor(
    private readonly node: Node,
    private readonly options: ControlOptions,
  ) {
    this.#clock = options.clock ?? systemClock
    this.#history = new History(node, this.#clock)
    this.#streams = new EventStreams(node, this.#history, this.#clock)
    node.monitorPlugins.rules.add(() => this.#symptoms())
  }

  /** The address over TCP, such as `http://127.0.0.1:8088`. */
  get url(): string | undefined {
    if (this.#tcp === undefined) return undefined
    const { address, family, port } = this.#tcp.listener.address
    return `http://${family === 'IPv6' ? `[${address}]` : address}:${port}`
  }

  /**
   * The unix socket opens last, since scripts take its answer for the end of the start. Rejects
   * with a `LampfieldError`, and then nothing listens.
   */
  async start(http?: HttpOptions): Promise<void> {
    const { dataDirectory, counts, log } = this.options
    const path = socketPath(dataDirectory)
    const sources = {
      node: this.node,
      history: this.#history,
      streams: this.#streams,
      program: this.options,
      startedAt: new Date(this.#clock.wallMs()).toISOString(),
      url: () => this.url,
      stats: () => ({
        ...this.node.stats(),
        ...counts?.(),
        alarms: this.node.monitor.conditions().filter(({ severity }) => severity === 'alarm')
          .length,
        event_streams: this.#streams.size,
        http_refused: this.#refused,
      }),
    }
    const app = await createApp(sources, log)
    this.#handle = (request, response) => app.routing(request, response)
    // Lamps work without the page, so another program on its port must not stop the node.
    await this.useHttp(http).catch((error: Error) => {
      this.#tcpError = error
      log.error(error.message)
    })
    try {
      // A process that was killed leaves its socket behind.
      await rm(path, { force: true })
      this.#socket = await Listener.open(this.#handle, { path }, 'data-directory-unusable')
      await chmod(path, 0o600)
    } catch (error) {
      await this.stop()
      throw error
    }
  }

  /**
   * Replaces host, port and tokens while the node runs. Undefined: the unix socket only. If it
   * rejects, nothing changed.
   */
  async useHttp(options: HttpOptions | undefined): Promise<void> {
    const before = this.#tcp
    const tokens: Tokens = options === undefined ? new Map() : readTokens(options)
    if (
      before !== undefined &&
      before.options.host === options?.host &&
      before.options.port === options.port
    ) {
      before.tokens = tokens
      before.listener.abort((request) => typeof authorise(request, tokens) !== 'string')
      return
    }
    // The old address can contain the new one, so it must be free first.
    if (before !== undefined) await before.listener.close()
    this.#tcp = undefined
    try {
      if (options !== undefined) this.#tcp = await this.#listenOnTcp(options, tokens)
      this.#tcpError = undefined
    } catch (error) {
      if (before !== undefined) this.#tcp = await this.#listenOnTcp(before.options, before.tokens)
      throw error
    }
  }

  /** Lets requests finish until the deadline, ends event streams, and removes the socket. */
  async stop(deadline: AbortSignal = AbortSignal.abort()): Promise<void> {
    const listeners = [this.#socket, this.#tcp?.listener].filter((each) => each !== undefined)
    // A dialplan still gets its responses while an import finishes.
    for (const listener of listeners) {
      await listener.finish((request) => !isEventStream(request), deadline)
    }

    this.#history.close()
    if (this.#streams.size > 0) await pause(this.#clock, lastEventMs)
    for (const listener of listeners) listener.abort(isEventStream)

    this.#socket = undefined
    this.#tcp = undefined
    const unfinished = await Promise.all(listeners.map((listener) => listener.close(deadline)))
    for (const request of unfinished.flat().filter((each) => !isEventStream(each))) {
      this.options.log.warn(`the stop cut off the request ${request.method} ${pathOf(request)}`)
    }
  }

  *#symptoms(): Generator<Symptom> {
    if (this.#tcpError === undefined) return
    const message = `The setting http is on, but HTTP is not served: ${this.#tcpError.message}.`
    yield { kind: 'http', message }
  }

  async #listenOnTcp(options: HttpOptions, tokens: Tokens): Promise<TcpServer> {
    const { host, port } = options
    const listener = await Listener.open(
      (request, response) => this.#handleIfAllowed(request, response, tcp.tokens),
      { host, port },
      'address-unusable',
    )
    const tcp: TcpServer = { listener, options, tokens }
    return tcp
  }

  #handleIfAllowed(request: IncomingMessage, response: ServerResponse, tokens: Tokens): void {
    const verdict = authorise(request, tokens)
    if (typeof verdict === 'string') {
      // The page reads this header, and offers no changes to a read-only token.
      response.setHeader('lampfield-access', verdict)
      this.#handle(request, response)
      return
    }

    this.#refused += 1
    // A client that is still sending an import would see a broken connection, and not the reason.
    // But without a valid token it must not hold the connection for long.
    const respond = (): void => {
      clearTimeout(timer)
      if (!response.headersSent) refuse(request, response, verdict)
    }
    const timer = setTimeout(respond, uploadMin.periodMs).unref()
    request.resume().once('end', respond)
  }
}

function refuse(request: IncomingMessage, response: ServerResponse, refusal: Problem): void {
  // Each scheme has a header line, because Chromium shows no dialog when both are in one. The open
  // page asks in the background, where a dialog would disturb.
  const isBackground = request.headers['x-requested-with'] !== undefined
  const schemes = isBackground ? 'Bearer' : ['Basic realm="lampfield", charset="UTF-8"', 'Bearer']
  if (refusal.status === 401) response.setHeader('www-authenticate', schemes)

  response.setHeader('connection', 'close')
  if (isFromDialplan(request)) response.writeHead(refusal.status).end()
  else {
    response.writeHead(refusal.status, { 'content-type': problemType }).end(JSON.stringify(refusal))
  }
}

const pathOf = ({ url = '' }: IncomingMessage): string => url.replace(/\?.*/, '')

const isEventStream = (request: IncomingMessage): boolean => pathOf(request) === `${apiRoot}/events`
