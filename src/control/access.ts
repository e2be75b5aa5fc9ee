/** Decides which HTTP requests over TCP are allowed. */
import { createHash, timingSafeEqual } from 'node:crypto'
import type { IncomingMessage } from 'node:http'
import { invalid } from '../model/error.ts'
import { problem } from './app.ts'
import type { Problem } from './schemas.ts'
import { unquoted } from './text-file.ts'
import { readTokenFile } from './token.ts'

/** Where to serve HTTP over TCP. */
export interface HttpOptions {
  readonly host: string
  readonly port: number
  /**
   * Path of a file that only its owner can read. Required unless the host is a loopback address.
   */
  readonly tokenFile?: string | undefined
}

const loopbackPattern = /^(localhost|127(\.\d{1,3}){3}|\[?::1\]?)$/i

/**
 * The token that requests need. Undefined: none, because only this machine can reach the address.
 */
export async function readToken({ host, tokenFile }: HttpOptions): Promise<string | undefined> {
  if (tokenFile === undefined) {
    if (loopbackPattern.test(host)) return undefined
    throw invalid(
      `everyone who reaches ${host} could change states over HTTP: give a token with --http-token-file, or serve on 127.0.0.1`,
    )
  }
  return readTokenFile(tokenFile)
}

/** Why a request over TCP is refused, as an answer. Undefined: it is allowed. */
export function refusalOf(
  { headers, url = '' }: IncomingMessage,
  token: string | undefined,
): Problem | undefined {
  const { host = '', origin, authorization = '' } = headers
  // A page of another origin names itself in `Origin`. A page whose name was made to point to this
  // machine (DNS rebinding) does so in `Host`.
  if (token === undefined && !loopbackPattern.test(host.replace(/:\d+$/, '')))
    return problem(
      'forbidden',
      'without a token, only localhost and 127.0.0.1 are served: set http_token_file to use another name',
    )
  // Pages of other origins cannot set the header of a proxy.
  const forwarded = headers['x-forwarded-host']
  const hosts = [host, ...(typeof forwarded === 'string' ? forwarded.split(/, */) : [])]
  if (
    origin !== undefined &&
    !hosts.some((name) => origin === `http://${name}` || origin === `https://${name}`)
  )
    return problem(
      'forbidden',
      'requests from pages of other origins are refused: a proxy must pass on the header Host',
    )
  // Process supervisors and load balancers have no token.
  if (token === undefined || /^\/(healthz|readyz)(\?|$)/.test(url)) return undefined
  const [scheme = '', credentials = ''] = authorization.split(' ')
  // Browsers ask their users for a name and a password. The password is the token.
  const given = /^basic$/i.test(scheme)
    ? Buffer.from(credentials, 'base64')
        .toString()
        .replace(/^[^:]*:/, '')
    : credentials
  if (timingSafeEqual(digest(given), digest(token))) return undefined
  return problem('unauthorized', 'give the token as a bearer or as the password')
}

/**
 * Digests have equal lengths, so the comparison tells nothing about the token. Scripts can send the
 * quotation marks of the token file.
 */
const digest = (text: string): Uint8Array => createHash('sha256').update(unquoted(text)).digest()
