/** Reads and writes one shared value, without ever replacing a write that the user has not seen. */
import { parseCallerId, splitNumbers } from '../../pbx/states/phone-number.ts'
import { fetchJson, NotFoundError, sendRequest } from './api.ts'

/** What a key holds, or what the user has made of it. It has no `value` if it does not exist. */
export interface KeyContent {
  readonly key: string
  readonly value?: string | undefined
  readonly expiresAt?: number | undefined
}

/** The content that the user has seen. `etag` identifies its write. */
export interface SeenContent extends KeyContent {
  readonly etag?: string
}

export async function fetchContent(key: string): Promise<SeenContent> {
  try {
    const { data, headers } = await fetchJson('getValue', { key })
    return { ...data, etag: headers.get('etag') ?? '*' }
  } catch (error) {
    if (error instanceof NotFoundError) return { key }
    throw error
  }
}

/** Sets or deletes a key. Rejects with `ConflictError` if it no longer has the content `seen`. */
export function writeContent(
  { key, value, expiresAt }: KeyContent,
  { etag }: SeenContent,
): Promise<unknown> {
  const preconditions: Record<string, string> =
    etag === undefined ? { 'if-none-match': '*' } : { 'if-match': etag }
  return value === undefined
    ? sendRequest('deleteValue', { key }, preconditions)
    : sendRequest('putValue', { key, query: { value, expiresAt } }, preconditions)
}

/** Matches a key in one of the families in which Asterisk looks up caller IDs. */
const callerKeyPattern = /^(cidname|blacklist)\/(.+)$/

/** Returns the key for what a user has typed. A phone number is read as the import reads it. */
export function parseKey(text: string): string {
  const [, family, number = ''] = callerKeyPattern.exec(text.trim()) ?? []
  const callerId = hasSeveralNumbers(text) ? undefined : parseCallerId(number)
  return callerId === undefined ? text.trim() : `${family}/${callerId}`
}

export const hasSeveralNumbers = (key: string): boolean =>
  splitNumbers(callerKeyPattern.exec(key.trim())?.[2] ?? '').length > 1
