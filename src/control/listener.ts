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
import { requestMaxBytes } from './app.ts'

/** A whole request has no time limit, because an import over a WAN link can take minutes. */
const timeouts = { headersTimeout: 5000, requestTimeout: 0, connectionsCheckingInterval: 1000 }
/** An upload must advance by this many bytes in each period, so a trickle holds no connection. */
export const uploadMin = { bytes: 5000, periodMs: 10_000 }
/** Event streams, and a few more connections for each page, scraper and script. */
const connectionsMax = 256
/**
 * A connection that carries nothing for this time is closed. Event streams are never silent for so
 * long.
 */
const silentMaxMs = 60_000

type RequestFilter = (request: IncomingMessage) => boolean

export class Listener {
  readonly #server: Server = createServer({ ...timeouts, maxHeaderSize: requestMaxBytes })
  /** The responses that are not complete yet. */
  readonly #responses = new Set<ServerResponse>()

  private constructor(handle: RequestListener) {
    this.#server.maxConnections = connectionsMax
    this.#server.timeout = silentMaxMs
    this.#server.on('request', (request, response) => {
      // The response to a pipelined request gets its socket later, or never.
      if (response.socket === null) response.once('socket', () => this.#responses.add(response))
      else this.#responses.add(response)
      response.once('close', () => this.#responses.delete(response))
      closeIfStalled(request, response)
      handle(request, response)
    })
  }

  /** Rejects with this code if the address cannot be used. */
  static async open(
    handle: RequestListener,
    where: ListenOptions,
    code: ErrorCode,
  ): Promise<Listener> {
    const listener = new Listener(handle)
    try {
      await once(listener.#server.listen(where), 'listening')
      return listener
    } catch (cause) {
      const place = where.path ?? `${where.host} port ${where.port}`
      const message = `HTTP cannot be served on ${place}: ${(cause as Error).message}`
      throw new LampfieldError(code, message, { cause })
    }
  }

  get address(): AddressInfo {
    return this.#server.address() as AddressInfo
  }

  /** Waits for those of the present requests that match. New ones are served meanwhile. */
  async finish(matches: RequestFilter, deadline: AbortSignal): Promise<void> {
    const ends = this.#matching(matches).map((response) => once(response, 'close'))
    await settledOrAborted(ends, deadline)
  }

  /** Cuts off the requests that match. */
  abort(matches: RequestFilter): void {
    for (const response of this.#matching(matches)) response.destroy()
  }

  /** Stops listening, and lets requests finish until the deadline. Returns those that it cut off. */
  async close(deadline: AbortSignal = AbortSignal.abort()): Promise<IncomingMessage[]> {
    const closed = once(this.#server.close(), 'close')
    await this.finish(() => true, deadline)

    const unfinished = Array.from(this.#responses, ({ req }) => req)
    this.#server.closeAllConnections()
    await closed
    return unfinished
  }

  #matching(matches: RequestFilter): ServerResponse[] {
    return [...this.#responses].filter(({ req }) => matches(req))
  }
}

function closeIfStalled(request: IncomingMessage, response: ServerResponse): void {
  const { headers, socket } = request
  const hasBody = Number(headers['content-length']) > 0 || 'transfer-encoding' in headers
  if (!hasBody) return

  let bytesBefore = socket.bytesRead
  const timer = setTimeout(() => {
    if (request.complete || socket.destroyed) return

    if (socket.bytesRead - bytesBefore >= uploadMin.bytes) {
      bytesBefore = socket.bytesRead
      timer.refresh()
      return
    }

    // The response object belongs to the route, which still waits for the body.
    if (!response.headersSent) {
      socket.write('HTTP/1.1 408 Request Timeout\r\nConnection: close\r\n\r\n')
    }
    socket.destroy()
  }, uploadMin.periodMs).unref()
  request.once('end', () => clearTimeout(timer))
}
