/** Serves the HTTP application on a socket in the data directory, and over TCP. */
import { once } from 'node:events'
import { chmod, rm } from 'node:fs/promises'
import {
  createServer,
  type IncomingMessage,
  type RequestListener,
  type Server,
  type ServerResponse,
} from 'node:http'
import type { AddressInfo, ListenOptions } from 'node:net'
import { pause, systemClock, type Clock, type Log } from '../cluster/environment.ts'
import type { Node } from '../cluster/node.ts'
import { LampfieldError, type ErrorCode } from '../model/error.ts'
import { authorise, readTokens, type HttpOptions, type Tokens } from './access.ts'
import { createApp, isFromDialplan, problemType, requestMaxBytes } from './app.ts'
import { socketPath } from './client/client.ts'
import { EventStreams } from './events/streams.ts'
import { History } from './events/history.ts'
import type { Program } from './routes/route.ts'
import type { Problem } from './schemas.ts'

export interface ControlOptions extends Program {
  readonly log: Log
  readonly clock?: Clock
}

const timeouts = { headersTimeout: 5000, requestTimeout: 10_000, connectionsCheckingInterval: 1000 }
/** Event streams, and a few more connections for each page, scraper and script. */
const connectionsMax = 256
/**
 * A connection that carries nothing for this time is closed. Event streams are never silent for so
 * long.
 */
const silentMaxMs = 60_000
/** When the node stops, readers of event streams have this time to receive the last event. */
const farewellMs = 100

interface TcpServer {
  readonly server: Server
  readonly options: HttpOptions
  tokens: Tokens
}

/**
 * Serves the control interface and the page of a started node: on a unix socket, and over TCP if
 * configured.
 */
export class ControlServer {
  readonly #node: Node
  readonly #options: ControlOptions
  readonly #clock: Clock
  readonly #history: History
  readonly #streams: EventStreams
  #answer: RequestListener = () => {}
  #socket: Server | undefined
  #tcp: TcpServer | undefined
  #refused = 0

  constructor(node: Node, options: ControlOptions) {
    this.#node = node
    this.#options = options
    this.#clock = options.clock ?? systemClock
    this.#history = new History(node, this.#clock)
    this.#streams = new EventStreams(node, this.#history, this.#clock)
  }

  /** The address over TCP, such as `http://127.0.0.1:8088`. */
  get url(): string | undefined {
    if (this.#tcp === undefined) return undefined
    const { address, family, port } = this.#tcp.server.address() as AddressInfo
    return `http://${family === 'IPv6' ? `[${address}]` : address}:${port}`
  }

  /**
   * The unix socket opens last, since scripts take its answer for the end of the start. Rejects
   * with a `LampfieldError`, and then nothing listens.
   */
  async start(http?: HttpOptions): Promise<void> {
    const { dataDirectory, counts, log } = this.#options
    const path = socketPath(dataDirectory)
    const sources = {
      node: this.#node,
      history: this.#history,
      streams: this.#streams,
      program: this.#options,
      startedAt: new Date(this.#clock.wallMs()).toISOString(),
      stats: () => ({
        ...this.#node.stats(),
        ...counts?.(),
        event_streams: this.#streams.size,
        http_refused: this.#refused,
      }),
    }
    const app = await createApp(sources, log)
    this.#answer = (request, response) => app.routing(request, response)
    // Lamps work without the page, so another program on its port must not stop the node.
    await this.useHttp(http).catch((error: Error) => log.error(error.message))
    try {
      // A process that was killed leaves its socket behind.
      await rm(path, { force: true })
      this.#socket = await listen(this.#answer, { path }, 'data-directory-unusable')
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
      return
    }
    // The old address can contain the new one, so it must be free first.
    if (before !== undefined) await close(before.server)
    this.#tcp = undefined
    try {
      if (options !== undefined) this.#tcp = await this.#listenOnTcp(options, tokens)
    } catch (error) {
      if (before !== undefined) this.#tcp = await this.#listenOnTcp(before.options, before.tokens)
      throw error
    }
  }

  /** Ends event streams and connections, and removes the socket. */
  async stop(): Promise<void> {
    this.#history.close()
    if (this.#streams.size > 0) await pause(this.#clock, farewellMs)
    const servers = [this.#socket, this.#tcp?.server].filter((server) => server !== undefined)
    this.#socket = this.#tcp = undefined
    await Promise.all(servers.map(close))
  }

  async #listenOnTcp(options: HttpOptions, tokens: Tokens): Promise<TcpServer> {
    const { host, port } = options
    const server = await listen(
      (request, response) => this.#answerIfAllowed(request, response, tcp.tokens),
      { host, port },
      'address-unusable',
    )
    const tcp: TcpServer = { server, options, tokens }
    return tcp
  }

  #answerIfAllowed(request: IncomingMessage, response: ServerResponse, tokens: Tokens): void {
    const verdict = authorise(request, tokens)
    if (typeof verdict === 'string') {
      // The page reads this header, and offers no changes to a read-only token.
      response.setHeader('lampfield-access', verdict)
      this.#answer(request, response)
      return
    }

    this.#refused += 1
    // A client that is still sending an import would see a broken connection, and not the reason.
    request.resume().once('end', () => refuse(request, response, verdict))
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
  else
    response.writeHead(refusal.status, { 'content-type': problemType }).end(JSON.stringify(refusal))
}

async function listen(
  answer: RequestListener,
  where: ListenOptions,
  code: ErrorCode,
): Promise<Server> {
  const server = createServer({ ...timeouts, maxHeaderSize: requestMaxBytes }, answer)
  server.maxConnections = connectionsMax
  server.timeout = silentMaxMs
  try {
    await once(server.listen(where), 'listening')
    return server
  } catch (cause) {
    const place = where.path ?? `${where.host} port ${where.port}`
    throw new LampfieldError(
      code,
      `HTTP cannot be served on ${place}: ${(cause as Error).message}`,
      { cause },
    )
  }
}

async function close(server: Server): Promise<void> {
  const closed = once(server.close(), 'close')
  server.closeAllConnections()
  await closed
}
