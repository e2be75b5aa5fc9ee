/** Starts the CLI's HTTP requests to a daemon. */
import type { ClientRequest, RequestOptions } from 'node:http'
import type { RequestOptions as AgentRequestOptions } from 'node:https'

/**
 * Use this instead of importing `node:http`. An `import` evaluates all exports, and the
 * `WebSocket` export loads undici, which takes longer than a request and several megabytes.
 */
export const http = process.getBuiltinModule('node:http')

/** Starts an HTTP request over a Unix socket. `path` is the route's path and query string. */
export function requestLocal(
  socketPath: string,
  path: string,
  options: RequestOptions,
): ClientRequest {
  // Pass an empty `servername` to save startup time. Without it, the agent derives a TLS server
  // name even for a Unix socket, and compiles a large regular expression to do so.
  const local: AgentRequestOptions = { ...options, socketPath, path, servername: '' }
  return http.request(local)
}

export function sendRequestToUrl(url: URL, options: RequestOptions): ClientRequest {
  const { request } = url.protocol === 'https:' ? process.getBuiltinModule('node:https') : http
  return request(url, options)
}
