/** The page's requests to its node. */
import { useEffect, useState } from 'preact/hooks'
import type { Problem } from '../api/schemas.ts'

const responseTimeoutMs = 4000

/**
 * The address of the node, also behind a proxy that serves it under a path. A name and a password
 * in it are left out, because `fetch` refuses them.
 */
export const apiBaseUrl = `${location.origin}${location.pathname.replace(/[^/]*$/, '')}api/v1`

/** The token was changed: only a new login helps. */
export class UnauthorizedError extends Error {}

interface RequestOptions {
  readonly method?: 'GET' | 'PUT' | 'DELETE'
  /** These parameters are sent as the body, because proxies limit the length of a URL. */
  readonly form?: Readonly<Record<string, string>>
  readonly timeoutMs?: number
}

/** Sends a request. Rejects with the sentence that says why it failed. */
export async function sendRequest(
  path: string,
  { method = 'GET', form, timeoutMs = responseTimeoutMs }: RequestOptions = {},
): Promise<Response> {
  const response = await fetch(apiBaseUrl + path, {
    method,
    // The header shows that the request is from this page, and keeps the browser from asking for a
    // password in the middle of other work.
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

/** The outcome of a request. Both fields are absent while it is under way. */
export interface QueryResult<TData> {
  readonly data?: TData
  readonly error?: string
}

interface QueryOptions {
  /** When this changes, the node is asked again, and the last result is shown meanwhile. */
  readonly refreshOn: readonly unknown[]
  /** When this changes, the node is asked again, and the last result is dropped. */
  readonly resetKey?: string
  readonly timeoutMs?: number
}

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
