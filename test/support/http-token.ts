/** A known HTTP token for the nodes of tests, and the ways to send it. */
import { mkdirSync, writeFileSync } from 'node:fs'
import { generatedTokenFileIn } from '../../src/app/api/token.ts'

export const httpToken = 'the-http-token-of-the-tests'
export const tokenHeader = { authorization: `Bearer ${httpToken}` }

/** Makes the node of a data directory use `httpToken`, as if it had generated that token. */
export function presetHttpToken(dataDirectory: string): void {
  mkdirSync(dataDirectory, { recursive: true, mode: 0o700 })
  writeFileSync(generatedTokenFileIn(dataDirectory), `${httpToken}\n`, { mode: 0o600 })
}

/** Like `fetch`, but sends `httpToken` unless the request has credentials of its own. */
export function fetchWithToken(url: string, init: RequestInit = {}): Promise<Response> {
  const headers = new Headers(init.headers)
  if (!headers.has('authorization')) headers.set('authorization', tokenHeader.authorization)
  return fetch(url, { ...init, headers })
}
