/**
 * Wraps a Node.js HTTP server that listens on one address: the daemon's Unix socket or its TCP
 * port. The wrapper enforces connection limits and timeouts, and tracks requests in progress so
 * that they can be awaited or aborted, for example at shutdown.
 */
import { once } from 'node:events'
import type { IncomingMessage, RequestListener, Server, ServerResponse } from 'node:http'
import type { AddressInfo, ListenOptions } from 'node:net'
import { allSettledOrAborted } from '../../engine/basics/abort.ts'
import { LampfieldError, type ErrorCode } from '../../engine/model/error.ts'
import { maxRequestBytes } from './app.ts'
import { http } from './client/request.ts'

/**
 * Timeouts for the Node.js HTTP server. A request as a whole has no time limit, because uploading
 * an import over a WAN link can take minutes. Only `minUploadRate` applies to its body.
 */
const serverTimeouts = {
  headersTimeout: 5000,
  requestTimeout: 0,
  connectionsCheckingInterval: 1000,
}
/**
 * Minimum upload speed. A request body must advance by `bytes` in every period, so that a client
 * cannot hold a connection open by trickling data.
 */
export const minUploadRate = { bytes: 5000, periodMs: 10_000 }
/** Limit on concurrent connections. Node.js resets any further connection. */
const maxConnections = 1024
/**
 * While more connections than this are open, each one is closed after its response. Every open web
 * UI would otherwise hold two connections for its polls, and leave none for dialplan lookups.
 */
const maxKeepAliveConnections = 512
/**
 * Connections are closed after this long without traffic, unless the client is waiting for a
 * response to begin. Event streams stay open, because they send keep-alive lines more often.
 */
const idleTimeoutMs = 60_000

type RequestFilter = (request: IncomingMessage) => boolean

export class HttpListener {
  readonly #server: Server = http.createServer({
    ...serverTimeouts,
    maxHeaderSize: maxRequestBytes,
  })
  readonly #pendingResponses = new Set<ServerResponse>()
  #connectionCount = 0

  private constructor(handleRequest: RequestListener) {
    this.#server.maxConnections = maxConnections
    this.#server.timeout = idleTimeoutMs
    this.#server.on('connection', (socket) => {
      this.#connectionCount += 1
      socket.once('close', () => (this.#connectionCount -= 1))
    })
    this.#server.on('request', (request, response) => {
      if (this.#connectionCount > maxKeepAliveConnections) response.setHeader('connection', 'close')

      // Track each response until it closes, so that a shutdown can wait for it. A pipelined
      // response has no socket until the earlier responses have finished, and never emits `close`
      // if the connection closes first. To avoid tracking such a response forever, start only once
      // it has a socket.
      if (response.socket === null) {
        response.once('socket', () => this.#pendingResponses.add(response))
      } else this.#pendingResponses.add(response)
      response.once('close', () => this.#pendingResponses.delete(response))
      closeIfStalled(request, response)
      response.on('timeout', () => closeUnlessAwaitingHandler(request, response))
      handleRequest(request, response)
    })
  }

  /**
   * Starts listening on an address. If the address cannot be used, rejects with a `LampfieldError`
   * whose code is `errorCode`.
   */
  static async open(
    handleRequest: RequestListener,
    listenOptions: ListenOptions,
    errorCode: ErrorCode,
  ): Promise<HttpListener> {
    const listener = new HttpListener(handleRequest)
    try {
      // Without a host, Node.js listens on `::` too, but uses 0.0.0.0 if the kernel has no IPv6.
      const host = listenOptions.host === '::' ? undefined : listenOptions.host
      await once(listener.#server.listen({ ...listenOptions, host }), 'listening')
      return listener
    } catch (cause) {
      const address = listenOptions.path ?? `${listenOptions.host} port ${listenOptions.port}`
      const message = `HTTP cannot be served on ${address}: ${(cause as Error).message}`
      throw new LampfieldError(errorCode, message, { cause })
    }
  }

  get address(): AddressInfo {
    return this.#server.address() as AddressInfo
  }

  /**
   * Waits until the requests in progress that satisfy `matches` have finished, or until `deadline`
   * is aborted. Requests that arrive meanwhile are served, but are not waited for.
   */
  async waitForRequests(matches: RequestFilter, deadline: AbortSignal): Promise<void> {
    const closeEvents = this.#matchingResponses(matches).map((response) => once(response, 'close'))
    await allSettledOrAborted(closeEvents, deadline)
  }

  /** Aborts the matching requests that are in progress by closing their connections. */
  abortRequests(matches: RequestFilter): void {
    for (const response of this.#matchingResponses(matches)) response.destroy()
  }

  /**
   * Stops listening, and lets requests in progress finish until the deadline. Returns the requests
   * that had to be aborted.
   */
  async close(deadline: AbortSignal = AbortSignal.abort()): Promise<IncomingMessage[]> {
    const closed = once(this.#server.close(), 'close')
    await this.waitForRequests(() => true, deadline)

    const unfinished = Array.from(this.#pendingResponses, ({ req }) => req)
    this.#server.closeAllConnections()
    await closed
    return unfinished
  }

  #matchingResponses(matches: RequestFilter): ServerResponse[] {
    return [...this.#pendingResponses].filter(({ req }) => matches(req))
  }
}

/**
 * Handles the idle timeout during a request. A handler can be silent for longer, for example while
 * an import waits behind another, and then the client decides how long to wait.
 */
function closeUnlessAwaitingHandler(request: IncomingMessage, response: ServerResponse): void {
  const isAwaitingHandler = request.complete && !response.headersSent
  if (!isAwaitingHandler) request.socket.destroy()
}

/**
 * Responds with 408 and closes the connection if the request body arrives more slowly than
 * `minUploadRate`.
 */
function closeIfStalled(request: IncomingMessage, response: ServerResponse): void {
  const { headers, socket } = request
  const hasBody = Number(headers['content-length']) > 0 || 'transfer-encoding' in headers
  if (!hasBody) return

  let previousBytesRead = socket.bytesRead
  const timer = setTimeout(() => {
    if (request.complete || socket.destroyed) return

    if (socket.bytesRead - previousBytesRead >= minUploadRate.bytes) {
      previousBytesRead = socket.bytesRead
      timer.refresh()
      return
    }

    // Write the 408 directly to the socket, because the response object belongs to the route
    // handler, which is still waiting for the body.
    if (!response.headersSent) {
      socket.write('HTTP/1.1 408 Request Timeout\r\nConnection: close\r\n\r\n')
    }
    socket.destroy()
  }, minUploadRate.periodMs).unref()
  request.once('end', () => clearTimeout(timer))
}
