/**
 * Starts the CLI's HTTP requests to a daemon. This file avoids importing `node:http`, so that
 * commands start quickly.
 *
 * An `import` of `node:http` evaluates all of its exports, and since Node.js 22 the `WebSocket`
 * export loads undici, which takes longer than the request itself. `process.getBuiltinModule`
 * avoids that.
 */
import type { ClientRequest, RequestOptions } from 'node:http'
import type { RequestOptions as AgentRequestOptions } from 'node:https'

/** Starts an HTTP request over a Unix socket. `path` is the route's path and query string. */
export function requestLocal(
  socketPath: string,
  path: string,
  options: RequestOptions,
): ClientRequest {
  // Pass an empty `servername` to save startup time. Without it, the agent derives a TLS server
  // name even for a Unix socket, and compiles a large regular expression to do so.
  const local: AgentRequestOptions = { ...options, socketPath, path, servername: '' }
  return process.getBuiltinModule('node:http').request(local)
}

export function sendRequestToUrl(url: URL, options: RequestOptions): ClientRequest {
  const { request } = process.getBuiltinModule(
    url.protocol === 'https:' ? 'node:https' : 'node:http',
  )
  return request(url, options)
}
