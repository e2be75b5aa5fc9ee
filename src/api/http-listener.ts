/** An HTTP server on one address, which knows the requests that are in progress. */
import { once } from 'node:events'
import {
  createServer,
  type IncomingMessage,
  type RequestListener,
  type Server,
  type ServerResponse,
} from 'node:http'
import type { AddressInfo, ListenOptions } from 'node:net'
import { settledOrAborted } from '../cluster/environment.ts'
import { LampfieldError, type ErrorCode } from '../model/error.ts'
import { maxRequestBytes } from './app.ts'

/** A whole request has no time limit, because an import over a WAN link can take minutes. */
const serverTimeouts = {
  headersTimeout: 5000,
  requestTimeout: 0,
  connectionsCheckingInterval: 1000,
}
/** An upload must advance by this many bytes in each period, so a trickle holds no connection. */
export const minUploadRate = { bytes: 5000, periodMs: 10_000 }
/** Event streams, and a few more connections for each page, scraper and script. */
const maxConnections = 256
/**
 * A connection that carries nothing for this time is closed. Event streams are never silent for so
 * long.
 */
const idleTimeoutMs = 60_000

type RequestFilter = (request: IncomingMessage) => boolean

export class HttpListener {
  readonly #server: Server = createServer({ ...serverTimeouts, maxHeaderSize: maxRequestBytes })
  /** The responses that are not complete yet. */
  readonly #pendingResponses = new Set<ServerResponse>()

  private constructor(handleRequest: RequestListener) {
    this.#server.maxConnections = maxConnections
    this.#server.timeout = idleTimeoutMs
    this.#server.on('request', (request, response) => {
      // The response to a pipelined request gets its socket later, or never.
      if (response.socket === null) {
        response.once('socket', () => this.#pendingResponses.add(response))
      } else this.#pendingResponses.add(response)
      response.once('close', () => this.#pendingResponses.delete(response))
      closeIfStalled(request, response)
      handleRequest(request, response)
    })
  }

  /** Rejects with this code if the address cannot be used. */
  static async open(
    handleRequest: RequestListener,
    listenOptions: ListenOptions,
    errorCode: ErrorCode,
  ): Promise<HttpListener> {
    const listener = new HttpListener(handleRequest)
    try {
      await once(listener.#server.listen(listenOptions), 'listening')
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

  /** Waits for those of the present requests that match. New ones are served meanwhile. */
  async waitForRequests(matches: RequestFilter, deadline: AbortSignal): Promise<void> {
    const closeEvents = this.#matchingResponses(matches).map((response) => once(response, 'close'))
    await settledOrAborted(closeEvents, deadline)
  }

  /** Cuts off the requests that match. */
  abortRequests(matches: RequestFilter): void {
    for (const response of this.#matchingResponses(matches)) response.destroy()
  }

  /** Stops listening, and lets requests finish until the deadline. Returns those that it cut off. */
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

    // The response object belongs to the route, which still waits for the body.
    if (!response.headersSent) {
      socket.write('HTTP/1.1 408 Request Timeout\r\nConnection: close\r\n\r\n')
    }
    socket.destroy()
  }, minUploadRate.periodMs).unref()
  request.once('end', () => clearTimeout(timer))
}
