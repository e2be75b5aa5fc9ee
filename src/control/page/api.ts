/** The page's requests to its node. */
import { useEffect, useState } from 'preact/hooks'
import type { Problem } from '../schemas.ts'

const answerMaxMs = 4000

/**
 * The address of the node, also behind a proxy that serves it under a path. A name and a password
 * in it are left out, because `fetch` refuses them.
 */
export const root = `${location.origin}${location.pathname.replace(/[^/]*$/, '')}api/v1`

/** The token was changed: only a new login helps. */
export class Refusal extends Error {}

interface Question {
  readonly method?: 'GET' | 'PUT' | 'DELETE'
  /** These parameters are sent as the body, because proxies limit the length of a URL. */
  readonly form?: Readonly<Record<string, string>>
  readonly waitMs?: number
}

/** Sends a request. Rejects with the sentence that says why it failed. */
export async function send(
  path: string,
  { method = 'GET', form, waitMs = answerMaxMs }: Question = {},
): Promise<Response> {
  const response = await fetch(root + path, {
    method,
    // The header shows that the request is from this page, and keeps the browser from asking for a
    // password in the middle of other work.
    headers: { 'x-requested-with': 'lampfield' },
    body: form === undefined ? null : new URLSearchParams(form),
    signal: AbortSignal.timeout(waitMs),
  })
  if (response.ok) return response

  const problem = (await response.json().catch(() => undefined)) as Problem | undefined
  const detail = problem?.detail ?? `the reverse proxy answers with HTTP ${response.status}`
  throw response.status === 401 ? new Refusal(detail) : new Error(detail)
}

export async function ask<Answer>(path: string, question?: Question): Promise<Answer> {
  const response = await send(path, question)
  return (await response.json()) as Answer
}

/** The outcome of a request. Both fields are absent while it is under way. */
export interface Result<Answer> {
  readonly answer?: Answer
  readonly error?: string
}

interface Repetition {
  /** When this changes, the node is asked again, and the last result is shown meanwhile. */
  readonly refreshOn: readonly unknown[]
  /** When this changes, the node is asked again, and the last result is dropped. */
  readonly validFor?: string
  readonly waitMs?: number
}

export function useAnswer<Answer>(
  path: string,
  { refreshOn, validFor = '', waitMs = answerMaxMs }: Repetition,
): Result<Answer> {
  const [result, setResult] = useState<Result<Answer> & { readonly validFor?: string }>({})
  useEffect(() => {
    let isOld = false
    ask<Answer>(path, { waitMs }).then(
      (answer) => isOld || setResult({ answer, validFor }),
      (error: Error) => isOld || setResult({ error: error.message, validFor }),
    )
    return () => void (isOld = true)
  }, [path, validFor, ...refreshOn])
  return result.validFor === validFor ? result : {}
}
