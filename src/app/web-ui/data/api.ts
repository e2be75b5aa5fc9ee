/** HTTP requests from the web UI to the daemon that serves it. */
import { useEffect, useState } from 'preact/hooks'
import {
  buildRequest,
  type HttpRequest,
  type JsonRoute,
  type RequestOf,
  type ResponseOf,
} from '../../api/route-table.ts'
import type { Problem } from '../../api/schemas.ts'

/**
 * Base URL of the daemon. It is derived from the current location, so that it works behind a proxy
 * that adds a path prefix.
 */
const baseUrl = location.origin + location.pathname.replace(/\/[^/]*$/, '')

/**
 * This header gets a request past the daemon's cross-origin check. The header also prevents a 401
 * response from opening the browser's password dialog while the user is working.
 */
const headers = { 'x-requested-with': 'lampfield' }

export function urlOf({ path, parameters }: HttpRequest): string {
  const query = parameters.toString()
  return query === '' ? baseUrl + path : `${baseUrl}${path}?${query}`
}

/**
 * Thrown when the daemon responds with 401. The token has changed since the web UI was loaded, so
 * the user must log in again.
 */
export class UnauthorizedError extends Error {}

/** Thrown when the daemon responds with 412, because a value is not what the user has seen. */
export class ConflictError extends Error {}

/** Thrown when the daemon responds with 404. */
export class NotFoundError extends Error {}

/** Thrown when a write gets no response from the daemon, which may still have made the change. */
export class UnknownOutcomeError extends Error {}

/** Thrown when a change has taken effect, but the daemon cannot save it to its disk. */
class NotPersistedError extends Error {}

/** The statuses with which a server refuses a body, a URL or headers because of their size. */
const tooLargeStatuses = [413, 414, 431]

/**
 * Sends a request to the daemon's API. Rejects with an error whose message can be shown to the
 * user.
 */
export async function sendRequest<Id extends JsonRoute>(
  id: Id,
  request: RequestOf<Id>,
  preconditions: Readonly<Record<string, string>> = {},
): Promise<Response> {
  const httpRequest = buildRequest(id, request)
  const { method, path, parameters, timeoutMs } = httpRequest
  // Send the parameters of a write as a form, because proxies limit the length of a URL.
  const isForm = method === 'PUT'
  const NoResponseError = method === 'GET' ? Error : UnknownOutcomeError
  const signal = AbortSignal.timeout(timeoutMs)
  const response = await fetch(isForm ? baseUrl + path : urlOf(httpRequest), {
    method,
    headers: { ...headers, ...preconditions },
    body: isForm ? parameters : null,
    signal,
  }).catch((cause: unknown) => {
    const reason = signal.aborted ? 'has not answered in time' : 'cannot be reached'
    throw new NoResponseError(`the server ${reason}`, { cause })
  })
  if (response.ok) return response
  if (response.status === 401) throw new UnauthorizedError('the token was changed, so log in again')
  if (tooLargeStatuses.includes(response.status)) throw new Error('the text is far too long')

  const problem = (await response.json().catch(() => undefined)) as Problem | undefined
  if (problem?.detail === undefined) {
    const message = `the reverse proxy answers with HTTP ${response.status}`
    throw response.status >= 500 ? new NoResponseError(message) : new Error(message)
  }
  if (problem.code === 'not-kept') throw new NotPersistedError(problem.detail)
  if (response.status === 404) throw new NotFoundError(problem.detail)
  throw response.status === 412 ? new ConflictError(problem.detail) : new Error(problem.detail)
}

/** Returns a sentence for the user about an error of `sendRequest`. */
export function describeFailure(error: Error): string {
  if (error instanceof UnknownOutcomeError) {
    return `It is not known whether that worked, because ${error.message}.`
  }
  return `${error instanceof NotPersistedError ? 'Note that' : 'That failed:'} ${error.message}`
}

/** Like `sendRequest`, and also reads the response. */
export async function fetchJson<Id extends JsonRoute>(
  id: Id,
  request: RequestOf<Id>,
): Promise<{ readonly data: ResponseOf<Id>; readonly headers: Headers }> {
  const response = await sendRequest(id, request)
  const data: unknown = await response.json().catch((cause: unknown) => {
    throw new Error('the response of the server is incomplete', { cause })
  })
  return { data: data as ResponseOf<Id>, headers: response.headers }
}

/**
 * Returns the daemon's message if it refuses event streams because too many are open. An
 * `EventSource` does not reveal why it failed, so this asks for a stream of its own.
 */
export async function fetchStreamRefusal(timeoutMs: number): Promise<string | undefined> {
  const response = await fetch(urlOf(buildRequest('getEvents', { query: {} })), {
    headers,
    signal: AbortSignal.timeout(timeoutMs),
  })
  if (response.headers.get('content-type')?.startsWith('application/problem+json') !== true) {
    await response.body?.cancel()
    return undefined
  }

  const { code, detail } = (await response.json()) as Problem
  return code === 'limit-reached' ? detail : undefined
}

/** The result of a request. Both fields are absent while there is no result to show yet. */
export interface QueryResult<TData> {
  readonly data?: TData
  readonly error?: Error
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
}

/**
 * A hook that fetches JSON from the daemon's API, and fetches it again when `request`, `refreshOn`
 * or `resetKey` changes. Responses to outdated requests are ignored.
 */
export function useQuery<Id extends JsonRoute>(
  id: Id,
  request: RequestOf<Id>,
  { refreshOn, resetKey = '' }: QueryOptions,
): QueryResult<ResponseOf<Id>> {
  const [result, setResult] = useState<
    QueryResult<ResponseOf<Id>> & { readonly resetKey?: string }
  >({})
  useEffect(() => {
    let isStale = false
    fetchJson(id, request).then(
      ({ data }) => isStale || setResult({ data, resetKey }),
      (error: Error) => isStale || setResult({ error, resetKey }),
    )
    return () => void (isStale = true)
  }, [id, JSON.stringify(request), resetKey, ...refreshOn])
  return result.resetKey === resetKey ? result : {}
}
