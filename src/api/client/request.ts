/**
 * Starts HTTP requests without loading more of Node.js than they need. An `import` of `node:http`
 * reads all of its exports, and since Node.js 22 its `WebSocket` export loads undici. That takes
 * longer than a whole request, so the modules come from `process.getBuiltinModule`.
 */
import type { ClientRequest, RequestOptions } from 'node:http'
import type { RequestOptions as AgentRequestOptions } from 'node:https'

/** `path` is the path of a route with its query. */
export function requestLocal(
  socketPath: string,
  path: string,
  options: RequestOptions,
): ClientRequest {
  // Without `servername`, the agent derives a name for TLS even here, for which it compiles a large
  // regular expression.
  const local: AgentRequestOptions = { ...options, socketPath, path, servername: '' }
  return process.getBuiltinModule('node:http').request(local)
}

export function requestUrl(url: URL, options: RequestOptions): ClientRequest {
  const { request } = process.getBuiltinModule(
    url.protocol === 'https:' ? 'node:https' : 'node:http',
  )
  return request(url, options)
}
