/** Decides what an HTTP request over TCP may do. */
import { createHash, timingSafeEqual } from 'node:crypto'
import type { IncomingHttpHeaders, IncomingMessage } from 'node:http'
import { createProblem } from './app.ts'
import type { Problem } from './schemas.ts'
import { stripQuotes } from '../user-io/text-file.ts'
import { loopbackPattern, type AccessLevel, type Tokens } from './token.ts'

/** Returns the access of a request that is allowed, or the answer that refuses it. */
export function authorise(request: IncomingMessage, tokens: Tokens): AccessLevel | Problem {
  const { headers, method, url = '' } = request

  // A page whose name was made to point to this machine (DNS rebinding) has that name in `Host`.
  const hostName = (headers.host ?? '').replace(/:\d+$/, '')
  if (tokens.size === 0 && !loopbackPattern.test(hostName)) {
    return createProblem(
      'forbidden',
      'without a token, only localhost and 127.0.0.1 are served: set http_token_file to use another name',
    )
  }
  if (isCrossOrigin(headers)) {
    return createProblem(
      'forbidden',
      'requests from pages of other origins are refused: a proxy must pass on the header Host',
    )
  }
  if (tokens.size === 0) return 'write'

  // Process supervisors and load balancers have no token.
  const isHealthCheck = /^\/(healthz|readyz)(\?|$)/.test(url)
  const access = isHealthCheck ? 'read' : authenticate(headers, tokens)
  if (access === undefined) {
    return createProblem('unauthorized', 'give the token as a bearer token or as the password')
  }

  const isRead = method === 'GET' || method === 'HEAD'
  if (access === 'read' && !isRead) {
    return createProblem('forbidden', 'this token is read-only: use the one in http_token_file')
  }
  return access
}

/**
 * A page of another origin can set neither `X-Requested-With` nor `X-Forwarded-Host`, because the
 * preflight request of its browser is refused here. Our page sends the former, which also works
 * behind a proxy that removes the port from `Host`, as Debian's nginx does.
 */
function isCrossOrigin(headers: IncomingHttpHeaders): boolean {
  const { host = '', origin, 'x-forwarded-host': forwardedHost } = headers
  if (origin === undefined || headers['x-requested-with'] === 'lampfield') return false

  const hosts = [host, ...(typeof forwardedHost === 'string' ? forwardedHost.split(/, */) : [])]
  return !hosts.some((name) => origin === `http://${name}` || origin === `https://${name}`)
}

function authenticate(
  { authorization = '' }: IncomingHttpHeaders,
  tokens: Tokens,
): AccessLevel | undefined {
  const [scheme = '', credentials = ''] = authorization.split(' ')
  // Browsers ask their users for a name and a password. The password is the token.
  const presentedToken = /^basic$/i.test(scheme)
    ? Buffer.from(credentials, 'base64')
        .toString()
        .replace(/^[^:]*:/, '')
    : credentials

  for (const [access, token] of tokens) {
    if (timingSafeEqual(hashToken(presentedToken), hashToken(token))) return access
  }
  return undefined
}

/**
 * Digests have equal lengths, so the comparison tells nothing about the token. Scripts can send the
 * quotation marks of the token file.
 */
const hashToken = (text: string): Uint8Array =>
  createHash('sha256').update(stripQuotes(text)).digest()
