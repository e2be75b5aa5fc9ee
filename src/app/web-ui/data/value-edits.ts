/** Reads and writes one shared value, without ever replacing a write that the user has not seen. */
import { parseCallerId, splitNumbers } from '../../../pbx/states/phone-number.ts'
import { databaseKeyErrorMessage } from '../../../pbx/states/database.ts'
import {
  ConflictError,
  fetchJson,
  NotFoundError,
  sendRequest,
  UnauthorizedError,
  UnknownOutcomeError,
} from './api.ts'

/** How long to wait before each attempt to find out what has become of a write. */
const recheckIntervalMs = 1000
/** The node converts an expiry time, and the editor shows it without seconds. */
const expiryToleranceMs = 60_000

/** What a key holds, or what the user has made of it. It has no `value` if it does not exist. */
export interface KeyContent {
  readonly key: string
  readonly value?: string | undefined
  readonly expiresAt?: number | undefined
}

/** The content that the user has seen. If it has a value, `version` identifies its write. */
export type SeenContent = KeyContent &
  (
    | { readonly value: string; readonly version: string }
    | { readonly value?: undefined; readonly version?: undefined }
  )

export const isSameContent = (a: KeyContent, b: KeyContent): boolean =>
  a.value === b.value && Math.abs((a.expiresAt ?? 0) - (b.expiresAt ?? 0)) < expiryToleranceMs

export async function fetchContent(key: string): Promise<SeenContent> {
  try {
    return (await fetchJson('getValue', { key })).data
  } catch (error) {
    if (error instanceof NotFoundError) return { key }
    throw error
  }
}

export type WriteOutcome =
  | { readonly kind: 'saved' }
  /** The write got no response, and has not arrived so far. It may still be on its way. */
  | { readonly kind: 'unconfirmed' }
  /** The key has other content. If the response was lost, the write may have come before that. */
  | { readonly kind: 'conflict'; readonly current: SeenContent; readonly isRefused: boolean }

/**
 * Sets or deletes a key, unless it no longer has the content `seen`. If the response is lost, calls
 * `onDoubt`, and reads the key as soon as the node can be reached.
 */
export async function writeContent(
  content: KeyContent,
  seen: SeenContent,
  onDoubt: () => void,
): Promise<WriteOutcome> {
  const { key, value, expiresAt } = content
  const preconditions: Record<string, string> =
    seen.value === undefined ? { 'if-none-match': '*' } : { 'if-match': `"${seen.version}"` }

  let current: SeenContent
  let isRefused = false
  try {
    await (value === undefined
      ? sendRequest('deleteValue', { key }, preconditions)
      : sendRequest('putValue', { key, query: { value, expiresAt } }, preconditions))
    return { kind: 'saved' }
  } catch (error) {
    if (error instanceof ConflictError) {
      isRefused = true
      current = await fetchContent(key)
    } else if (error instanceof UnknownOutcomeError) {
      onDoubt()
      current = await fetchContentPatiently(key)
      if (current.version === seen.version) return { kind: 'unconfirmed' }
    } else throw error
  }

  // Even a conflict can be the user's own write, because browsers and proxies repeat requests.
  return isSameContent(current, content)
    ? { kind: 'saved' }
    : { kind: 'conflict', current, isRefused }
}

async function fetchContentPatiently(key: string): Promise<SeenContent> {
  for (;;) {
    await new Promise((resolve) => setTimeout(resolve, recheckIntervalMs))
    try {
      return await fetchContent(key)
    } catch (error) {
      if (error instanceof UnauthorizedError) throw new UnknownOutcomeError(error.message)
    }
  }
}

/** Matches a key in one of the families in which Asterisk looks up caller IDs. */
const callerKeyPattern = /^(cidname|blacklist)\/(.+)$/

/** Returns the key for what a user has typed. A phone number is read as the import reads it. */
export function parseKey(text: string): string {
  const [, family, number = ''] = callerKeyPattern.exec(text.trim()) ?? []
  const callerId = hasSeveralNumbers(text) ? undefined : parseCallerId(number)
  return callerId === undefined ? text.trim() : `${family}/${callerId}`
}

/** Returns why a key cannot be added. A key such as `..` would not even reach the node. */
export const newKeyErrorMessage = (key: string): string | undefined =>
  hasSeveralNumbers(key) ? 'add each phone number on its own' : databaseKeyErrorMessage(key)

const hasSeveralNumbers = (key: string): boolean =>
  splitNumbers(callerKeyPattern.exec(key.trim())?.[2] ?? '').length > 1
