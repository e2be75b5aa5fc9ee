/** HTTP requests from the web UI to the daemon that serves it. */
import { useEffect, useState } from 'preact/hooks'
import type { Problem } from '../api/schemas.ts'

const responseTimeoutMs = 4000

/**
 * Base URL of the daemon's API. It is derived from the current location, so that it works behind a
 * proxy that adds a path prefix. Credentials in the URL are omitted, because `fetch` rejects them.
 */
export const apiBaseUrl = `${location.origin}${location.pathname.replace(/[^/]*$/, '')}api/v1`

/**
 * Thrown when the daemon responds with 401. The token has changed since the web UI was loaded, so
 * the user must log in again.
 */
export class UnauthorizedError extends Error {}

interface RequestOptions {
  readonly method?: 'GET' | 'PUT' | 'DELETE'
  /**
   * Parameters to send as a form body rather than in the query string, because proxies limit the
   * length of a URL.
   */
  readonly form?: Readonly<Record<string, string>>
  readonly timeoutMs?: number
}

/**
 * Sends a request to the daemon's API. Rejects with an error whose message can be shown to the
 * user.
 */
export async function sendRequest(
  path: string,
  { method = 'GET', form, timeoutMs = responseTimeoutMs }: RequestOptions = {},
): Promise<Response> {
  const response = await fetch(apiBaseUrl + path, {
    method,
    // This header gets the request past the daemon's cross-origin check. The header also prevents a
    // 401 response from opening the browser's password dialog while the user is working.
    headers: { 'x-requested-with': 'lampfield' },
    body: form === undefined ? null : new URLSearchParams(form),
    signal: AbortSignal.timeout(timeoutMs),
  })
  if (response.ok) return response

  const problem = (await response.json().catch(() => undefined)) as Problem | undefined
  const detail = problem?.detail ?? `the reverse proxy answers with HTTP ${response.status}`
  throw response.status === 401 ? new UnauthorizedError(detail) : new Error(detail)
}

export async function fetchJson<TData>(path: string, options?: RequestOptions): Promise<TData> {
  const response = await sendRequest(path, options)
  return (await response.json()) as TData
}

/** The result of a request. Both fields are absent while there is no result to show yet. */
export interface QueryResult<TData> {
  readonly data?: TData
  readonly error?: string
}

interface QueryOptions {
  /**
   * The request is repeated when any of these values changes, as with the dependency list of
   * `useEffect`. The previous result stays visible until the new one arrives.
   */
  readonly refreshOn: readonly unknown[]
  /**
   * When this key changes, the previous result is discarded immediately and the request is
   * repeated.
   */
  readonly resetKey?: string
  readonly timeoutMs?: number
}

/**
 * A hook that fetches JSON from the daemon's API, and fetches it again when `path`, `refreshOn` or
 * `resetKey` changes. Responses to outdated requests are ignored.
 */
export function useQuery<TData>(
  path: string,
  { refreshOn, resetKey = '', timeoutMs = responseTimeoutMs }: QueryOptions,
): QueryResult<TData> {
  const [result, setResult] = useState<QueryResult<TData> & { readonly resetKey?: string }>({})
  useEffect(() => {
    let isStale = false
    fetchJson<TData>(path, { timeoutMs }).then(
      (data) => isStale || setResult({ data, resetKey }),
      (error: Error) => isStale || setResult({ error: error.message, resetKey }),
    )
    return () => void (isStale = true)
  }, [path, resetKey, ...refreshOn])
  return result.resetKey === resetKey ? result : {}
}
