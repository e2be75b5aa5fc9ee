/** Decides what an HTTP request over TCP may do. */
import { createHash, timingSafeEqual } from 'node:crypto'
import type { IncomingHttpHeaders, IncomingMessage } from 'node:http'
import { problem } from './app.ts'
import type { Problem } from './schemas.ts'
import { unquoted } from './text-file.ts'
import { loopbackPattern, type Access, type Tokens } from './token.ts'

/** Returns the access of a request that is allowed, or the answer that refuses it. */
export function authorise(request: IncomingMessage, tokens: Tokens): Access | Problem {
  const { headers, method, url = '' } = request

  // A page whose name was made to point to this machine (DNS rebinding) has that name in `Host`.
  const hostName = (headers.host ?? '').replace(/:\d+$/, '')
  if (tokens.size === 0 && !loopbackPattern.test(hostName)) {
    return problem(
      'forbidden',
      'without a token, only localhost and 127.0.0.1 are served: set http_token_file to use another name',
    )
  }
  if (isCrossOrigin(headers)) {
    return problem(
      'forbidden',
      'requests from pages of other origins are refused: a proxy must pass on the header Host',
    )
  }
  if (tokens.size === 0) return 'write'

  // Process supervisors and load balancers have no token.
  const isHealthCheck = /^\/(healthz|readyz)(\?|$)/.test(url)
  const access = isHealthCheck ? 'read' : accessOf(headers, tokens)
  if (access === undefined) {
    return problem('unauthorized', 'give the token as a bearer token or as the password')
  }

  const isRead = method === 'GET' || method === 'HEAD'
  if (access === 'read' && !isRead) {
    return problem('forbidden', 'this token is read-only: use the one in http_token_file')
  }
  return access
}

/**
 * A page of another origin can set neither `X-Requested-With` nor `X-Forwarded-Host`, because the
 * preflight request of its browser is refused here. Our page sends the former, which also works
 * behind a proxy that removes the port from `Host`, as Debian's nginx does.
 */
function isCrossOrigin(headers: IncomingHttpHeaders): boolean {
  const { host = '', origin, 'x-forwarded-host': forwarded } = headers
  if (origin === undefined || headers['x-requested-with'] === 'lampfield') return false

  const hosts = [host, ...(typeof forwarded === 'string' ? forwarded.split(/, */) : [])]
  return !hosts.some((name) => origin === `http://${name}` || origin === `https://${name}`)
}

function accessOf({ authorization = '' }: IncomingHttpHeaders, tokens: Tokens): Access | undefined {
  const [scheme = '', credentials = ''] = authorization.split(' ')
  // Browsers ask their users for a name and a password. The password is the token.
  const given = /^basic$/i.test(scheme)
    ? Buffer.from(credentials, 'base64')
        .toString()
        .replace(/^[^:]*:/, '')
    : credentials

  for (const [access, token] of tokens) {
    if (timingSafeEqual(digest(given), digest(token))) return access
  }
  return undefined
}

/**
 * Digests have equal lengths, so the comparison tells nothing about the token. Scripts can send the
 * quotation marks of the token file.
 */
const digest = (text: string): Uint8Array => createHash('sha256').update(unquoted(text)).digest()
