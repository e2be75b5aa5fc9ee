/**
 * The daemon's HTTP server: its listeners, access control, reconfiguration and graceful shutdown.
 * It listens on the control socket (see `client/control-socket.ts`), and on a TCP port if one is
 * configured.
 */
import type { IncomingMessage, RequestListener, ServerResponse } from 'node:http'
import { sleep, systemClock, type Clock } from '../../engine/basics/clock.ts'
import type { Log } from '../../engine/basics/log.ts'
import type { Node } from '../../engine/node/node.ts'
import type { Symptom } from '../../engine/model/condition.ts'
import { authorise } from './access.ts'
import { createApp, isDialplanRequest, problemContentType } from './app.ts'
import { openControlSocket } from './client/control-socket.ts'
import { EventStreams } from './events/streams.ts'
import { EventHistory } from './events/history.ts'
import { HttpListener, minUploadRate } from './http-listener.ts'
import { RefusedDialplans } from './refused-dialplans.ts'
import { routes } from './route-table.ts'
import type { DaemonContext } from './routes/route.ts'
import type { Problem } from './schemas.ts'
import {
  generatedTokenFileIn,
  generateTokenFile,
  readTokens,
  type HttpOptions,
  type Tokens,
} from './token.ts'
import { isWindows } from '../user-io/platform.ts'
import { addedConditionKinds } from '../user-io/conditions.ts'

export interface ApiServerOptions extends DaemonContext {
  readonly log: Log
  readonly clock?: Clock
}

/**
 * Time allowed at shutdown for event stream clients to receive the final `end` event before they
 * are disconnected.
 */
const endEventGraceMs = 100

/** Does not suggest a reload, which would send a token that is in the URL again. */
const loginHelp = `The token is missing or wrong.

To log in, run "lampfield status" as root on this server, and open the URL that it shows.

If the browser asks for a password, enter the token, with any user name. The token is in the file
http.token in the node's data directory, or in the file that the setting http_token_file names.
`

interface TcpServer {
  readonly listener: HttpListener
  options: HttpOptions
  tokens: Tokens
}

/** Serves the HTTP API and the web UI for a running node. */
export class ApiServer {
  readonly #clock: Clock
  readonly #history: EventHistory
  readonly #streams: EventStreams
  readonly #refusedDialplans: RefusedDialplans
  #handleRequest: RequestListener = () => {}
  #socketListener: HttpListener | undefined
  #withdrawControlSocket: (() => void) | undefined
  #tcpServer: TcpServer | undefined
  /**
   * The error that prevented serving HTTP over TCP at startup, such as a port in use or an
   * unreadable token file. It is reported to the administrator until a reconfiguration succeeds.
   */
  #tcpError: Error | undefined
  #refusedRequestCount = 0

  constructor(
    private readonly node: Node,
    private readonly options: ApiServerOptions,
  ) {
    this.#clock = options.clock ?? systemClock
    this.#history = new EventHistory(node, this.#clock)
    this.#streams = new EventStreams(node, this.#history, this.#clock)
    this.#refusedDialplans = new RefusedDialplans(this.#clock, options.dataDirectory, options.log)
    Object.assign(node.internals.monitorPlugins.kinds, addedConditionKinds)
    node.internals.monitorPlugins.rules.add(() => this.#collectSymptoms())
  }

  /**
   * The URL at which HTTP is served over TCP, such as `http://127.0.0.1:8088`. Undefined if only
   * the control socket is open.
   */
  get url(): string | undefined {
    if (this.#tcpServer === undefined) return undefined
    const { address, family, port } = this.#tcpServer.listener.address
    return `http://${family === 'IPv6' ? `[${address}]` : address}:${port}`
  }

  /** The file with the token that this node has generated, if that token is in use. */
  get generatedTokenFile(): string | undefined {
    const isInUse = this.#tcpServer !== undefined && this.#tcpServer.options.tokenFile === undefined
    return isInUse ? generatedTokenFileIn(this.options.dataDirectory) : undefined
  }

  /**
   * Starts serving. The control socket opens last, because scripts assume that startup is complete
   * once that socket responds. If that socket cannot be opened, rejects and leaves nothing
   * listening. A failure to serve over TCP is only reported.
   */
  async start(http?: HttpOptions): Promise<void> {
    const { dataDirectory, counts, log } = this.options
    const deps = {
      node: this.node,
      history: this.#history,
      streams: this.#streams,
      daemon: this.options,
      startedAt: new Date(this.#clock.wallMs()).toISOString(),
      url: () => this.url,
      generatedTokenFile: () => this.generatedTokenFile,
      stats: () => ({
        ...this.node.stats(),
        ...counts?.(),
        alarms: this.node.internals.monitor
          .conditions()
          .filter(({ severity }) => severity === 'alarm').length,
        event_streams: this.#streams.size,
        http_refused: this.#refusedRequestCount,
      }),
    }
    await this.#refusedDialplans.restore()
    const app = await createApp(deps, log)
    this.#handleRequest = (request, response) => app.routing(request, response)
    // Keep running if HTTP cannot be served over TCP, for example because another program has the
    // port. State replication does not depend on HTTP.
    await this.configureHttp(http).catch((error: Error) => {
      this.#tcpError = error
      log.error(error.message)
    })
    try {
      this.#withdrawControlSocket = await openControlSocket(dataDirectory, async (path) => {
        this.#socketListener = await HttpListener.open(
          this.#handleRequest,
          { path },
          'data-directory-unusable',
        )
      })
    } catch (error) {
      await this.stop()
      throw error
    }
  }

  /**
   * Changes the TCP address and the tokens at runtime, or stops serving over TCP if `options` is
   * undefined. On failure, the previous configuration stays in effect.
   */
  async configureHttp(options: HttpOptions | undefined): Promise<void> {
    const previousServer = this.#tcpServer
    const tokens: Tokens = options === undefined ? new Map() : this.#loadTokens(options)
    if (
      previousServer !== undefined &&
      previousServer.options.host === options?.host &&
      previousServer.options.port === options.port
    ) {
      previousServer.options = options
      previousServer.tokens = tokens
      previousServer.listener.abortRequests(
        (request) => typeof authorise(request, tokens) !== 'string',
      )
      return
    }
    // When the HTTP address changes, close the old listener before opening the new one, because the
    // two addresses may overlap (0.0.0.0 and 127.0.0.1 on the same port, for example).
    if (previousServer !== undefined) await previousServer.listener.close()
    this.#tcpServer = undefined
    try {
      if (options !== undefined) this.#tcpServer = await this.#listenOnTcp(options, tokens)
      this.#tcpError = undefined
    } catch (error) {
      if (previousServer !== undefined) {
        this.#tcpServer = await this.#listenOnTcp(previousServer.options, previousServer.tokens)
      }
      throw error
    }
  }

  /**
   * Shuts down the HTTP server gracefully: lets requests finish until `deadline` is aborted, closes
   * the event streams, and removes the control socket.
   */
  async stop(deadline: AbortSignal = AbortSignal.abort()): Promise<void> {
    const listeners = [this.#socketListener, this.#tcpServer?.listener].filter(
      (candidate) => candidate !== undefined,
    )
    // Wait for requests in progress, such as a long import, while the listeners are still open.
    // Asterisk can then continue to send its dialplan lookups during the wait.
    for (const listener of listeners) {
      await listener.waitForRequests((request) => !isEventStream(request), deadline)
    }

    await this.#refusedDialplans.save()
    this.#history.close()
    if (this.#streams.size > 0) await sleep(this.#clock, endEventGraceMs)
    for (const listener of listeners) listener.abortRequests(isEventStream)

    this.#withdrawControlSocket?.()
    this.#withdrawControlSocket = undefined
    this.#socketListener = undefined
    this.#tcpServer = undefined
    const unfinished = await Promise.all(listeners.map((listener) => listener.close(deadline)))
    for (const request of unfinished.flat().filter((candidate) => !isEventStream(candidate))) {
      this.options.log.warn(`shutdown interrupted the request ${request.method} ${pathOf(request)}`)
    }
  }

  #loadTokens(options: HttpOptions): Tokens {
    if (options.tokenFile !== undefined) return readTokens(options)

    const tokenFile = generatedTokenFileIn(this.options.dataDirectory)
    generateTokenFile(tokenFile)
    return readTokens({ ...options, tokenFile })
  }

  *#collectSymptoms(): Generator<Symptom> {
    yield* this.#refusedDialplans.symptoms()
    if (this.#tcpError === undefined) return
    const message = `The http setting is enabled, but HTTP is not served: ${this.#tcpError.message}.`
    const remedy = 'Correct the address or its token file, and start the node again.'
    yield { kind: 'http', message, ...(isWindows() && { remedy }) }
  }

  async #listenOnTcp(options: HttpOptions, tokens: Tokens): Promise<TcpServer> {
    const { host, port } = options
    const listener = await HttpListener.open(
      (request, response) => this.#handleIfAllowed(request, response, tcpServer.tokens),
      { host, port },
      'address-unusable',
    )
    const tcpServer: TcpServer = { listener, options, tokens }
    return tcpServer
  }

  #handleIfAllowed(request: IncomingMessage, response: ServerResponse, tokens: Tokens): void {
    const accessOrProblem = authorise(request, tokens)
    if (typeof accessOrProblem === 'string') {
      this.#refusedDialplans.record(request, 'allowed')
      // The web UI reads this header to hide its editing controls when the token is read-only.
      response.setHeader('lampfield-access', accessOrProblem)
      this.#handleRequest(request, response)
      return
    }

    this.#refusedRequestCount += 1
    this.#refusedDialplans.record(request, 'refused')
    // The request is not authorised. Read its whole body before sending the error, because a client
    // that is still uploading would otherwise see only a broken connection. The timer limits how
    // long such a client can hold the connection.
    const respond = (): void => {
      clearTimeout(timer)
      if (!response.headersSent) sendRefusal(request, response, accessOrProblem)
    }
    const timer = setTimeout(respond, minUploadRate.periodMs).unref()
    request.resume().once('end', respond)
  }
}

function sendRefusal(request: IncomingMessage, response: ServerResponse, problem: Problem): void {
  // Choose the authentication schemes to offer in a 401 response. Each scheme gets its own header
  // line, because Chromium otherwise shows no login dialog. Background requests from the web UI are
  // not offered Basic authentication, so that no dialog interrupts the user.
  const isBackground = request.headers['x-requested-with'] !== undefined
  const schemes = isBackground ? 'Bearer' : ['Basic realm="lampfield", charset="UTF-8"', 'Bearer']
  if (problem.status === 401) response.setHeader('www-authenticate', schemes)

  response.setHeader('connection', 'close')
  if (isDialplanRequest(request)) response.writeHead(problem.status).end()
  else if (problem.status === 401 && request.headers.accept?.startsWith('text/html') === true) {
    // A browser shows this text when its user cancels the login.
    response
      .writeHead(problem.status, { 'content-type': 'text/plain; charset=utf-8' })
      .end(loginHelp)
  } else {
    response
      .writeHead(problem.status, { 'content-type': problemContentType })
      .end(JSON.stringify(problem))
  }
}

const pathOf = ({ url = '' }: IncomingMessage): string => url.replace(/\?.*/, '')

const isEventStream = (request: IncomingMessage): boolean =>
  pathOf(request) === routes.getEvents.path
