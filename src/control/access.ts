/** Decides what an HTTP request over TCP may do. */
import { createHash, timingSafeEqual } from 'node:crypto'
import type { IncomingHttpHeaders, IncomingMessage } from 'node:http'
import { invalid, LampfieldError } from '../model/error.ts'
import { problem } from './app.ts'
import type { Problem } from './schemas.ts'
import { unquoted } from './text-file.ts'
import { readTokenFile } from './token.ts'

/** Where to serve HTTP over TCP. Any host but a loopback address needs one of the token files. */
export interface HttpOptions {
  readonly host: string
  readonly port: number
  /** The file with the token that can read and write. */
  readonly tokenFile?: string | undefined
  /** The file with the token that can only read. */
  readonly readTokenFile?: string | undefined
}

export type Access = 'read' | 'write'

/** The token for each kind of access. Without any, every program on this machine can write. */
export type Tokens = ReadonlyMap<Access, string>

const loopbackPattern = /^(localhost|127(\.\d{1,3}){3}|\[?::1\]?)$/i

export function readTokens(options: HttpOptions): Tokens {
  const tokens = new Map<Access, string>()
  if (options.tokenFile !== undefined) tokens.set('write', readTokenFile(options.tokenFile))
  if (options.readTokenFile !== undefined) tokens.set('read', readTokenFile(options.readTokenFile))

  if (tokens.size === 0 && !loopbackPattern.test(options.host)) {
    throw invalid(
      `everyone who reaches ${options.host} could change states over HTTP: give a token with --http-token-file, or serve on 127.0.0.1`,
    )
  }
  if (tokens.has('read') && tokens.get('read') === tokens.get('write')) {
    throw new LampfieldError(
      'file-invalid',
      `the read-only token in ${options.readTokenFile} is also the token that can write: generate another one`,
    )
  }
  return tokens
}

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
    return problem('unauthorized', 'give the token as a bearer or as the password')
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
