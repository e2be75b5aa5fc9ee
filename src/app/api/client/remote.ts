/**
 * Lets the CLI send API requests to a daemon on another machine, and translates network and proxy
 * failures into helpful errors.
 */
import type { ClientRequest, RequestOptions } from 'node:http'
import { invalidArgument, LampfieldError, messageOf } from '../../../engine/model/error.ts'
import { readTokenFile } from '../token.ts'
import { sendRequestToUrl } from './request.ts'

/** The address and credentials of a daemon on another machine that serves HTTP. */
export interface RemoteNode {
  /** The daemon's base URL, such as `https://pbx2:8090`. Its web UI is at the same address. */
  readonly url: URL
  readonly token: string | undefined
}

/**
 * Parses a daemon address such as `https://pbx2:8090`, and reads the token file if one is given.
 * The scheme defaults to `http://`.
 */
export function parseRemoteNode(text: string, tokenFile?: string): RemoteNode {
  const url = URL.parse(/^https?:\/\//i.test(text) ? text : `http://${text}`)
  if (url === null || text === '') {
    throw invalidArgument(
      `"${text.slice(0, 80)}" is not the address of a node: write it as in a browser, such as https://pbx2:8090`,
    )
  }
  return { url, token: tokenFile === undefined ? undefined : readTokenFile(tokenFile) }
}

/**
 * Starts a request to a remote daemon. `target` is the route's path and query string, and is
 * appended to the base URL.
 */
export function requestRemote(
  { url, token }: RemoteNode,
  target: string,
  options: RequestOptions,
): ClientRequest {
  const address = new URL(url.pathname.replace(/\/$/, '') + target, url)
  const headers = token === undefined ? {} : { authorization: `Bearer ${token}` }
  return sendRequestToUrl(address, { ...options, headers })
}

/** Builds an error that explains why the connection to a remote daemon failed. */
export function remoteUnreachableError(
  { url }: RemoteNode,
  cause: NodeJS.ErrnoException,
): LampfieldError {
  const { code = '' } = cause
  const message = messageOf(cause)
  const closedReason = `closed the connection (${message}): check the network and the log of its node`
  const reasonByErrorCode: Readonly<Record<string, string>> = {
    ETIMEDOUT: `does not answer: ${message}`,
    ECONNRESET: closedReason,
    EPIPE: closedReason,
    EPROTO: 'does not answer over TLS: write http:// in place of https://',
  }
  const reason =
    reasonByErrorCode[code] ??
    `cannot be reached (${message}): check that a node is running there with the "http" setting enabled`
  return new LampfieldError('not-running', `${url.origin} ${reason}`, { cause })
}

/**
 * Builds the error for a response that did not come from the API's routes: a failed token check, a
 * reverse proxy's error, or an unrelated program on that address.
 */
export function remoteStatusError({ url, token }: RemoteNode, status = 0): LampfieldError {
  const proxy = `the reverse proxy at ${url.origin}`
  switch (status) {
    case 401:
      return invalidArgument(
        token === undefined
          ? `${url.origin} asks for a token: give its token file with --token-file`
          : `${url.origin} does not accept the token in this file`,
      )
    case 408:
      return new LampfieldError(
        'peer-unreachable',
        `the upload to ${url.origin} stalled and timed out (HTTP 408): check the network, and repeat the command`,
      )
    case 413:
      return invalidArgument(
        `${proxy} refuses a request of this size (HTTP 413): raise client_max_body_size in nginx, or LimitRequestBody in Apache`,
      )
    case 502:
    case 503:
    case 504:
      return new LampfieldError(
        'not-running',
        `${proxy} gets no answer from its node (HTTP ${status}): check that the node is running, and that the proxy forwards to the address in its "http" setting`,
      )
    default:
      return invalidArgument(
        `no Lampfield node answers at ${url.href} (HTTP ${status}): use the address of its web UI`,
      )
  }
}
