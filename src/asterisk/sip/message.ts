/** Reads and writes SIP messages (RFC 3261), as far as publications need them. */
import { createHash, randomUUID } from 'node:crypto'
import { invalid } from '../../model/error.ts'
import type { Credentials } from '../settings.ts'

/** Names are complete and in lower case. */
export type SipHeaders = readonly (readonly [name: string, value: string])[]

export interface SipRequest {
  readonly method: string
  readonly uri: string
  readonly headers: SipHeaders
  readonly body: string
}

export interface SipResponse {
  readonly status: number
  readonly reason: string
  readonly headers: SipHeaders
  readonly body: string
}

/** Asterisk's longest message about a state, with a name of 512 bytes, has some 1,500 bytes. */
const messageMaxBytes = 8192

/** Asterisk uses the short names with `compact_headers = yes`. */
const shortNames: Readonly<Record<string, string>> = {
  c: 'content-type',
  f: 'from',
  i: 'call-id',
  l: 'content-length',
  o: 'event',
  t: 'to',
  v: 'via',
}

/** A response repeats these headers of its request. */
const repeated = ['via', 'from', 'to', 'call-id', 'cseq']

const reasons: Readonly<Record<number, string>> = {
  200: 'OK',
  400: 'Bad Request',
  405: 'Method Not Allowed',
  489: 'Bad Event',
}

export const headerOf = (
  { headers }: { readonly headers: SipHeaders },
  name: string,
): string | undefined => headers.find(([known]) => known === name)?.[1]

/** Reads one datagram. Throws an `invalid-argument` error that says what is wrong with it. */
export function parseSip(data: Buffer): SipRequest | SipResponse {
  if (data.length > messageMaxBytes) {
    throw invalid(`a SIP message has ${data.length} bytes: at most ${messageMaxBytes} are read`)
  }
  const end = data.indexOf('\r\n\r\n')
  if (end < 0) throw invalid('a SIP message has no empty line after its headers')
  const [first = '', ...lines] = data
    .toString('utf8', 0, end)
    .replaceAll(/\r\n[ \t]+/g, ' ')
    .split('\r\n')
  const headers = lines.map(parseHeader)
  for (const name of repeated) {
    if (headerOf({ headers }, name) === undefined) {
      throw invalid(`a SIP message has no ${name} header`)
    }
  }
  const rest = data.subarray(end + 4)
  const length = headerOf({ headers }, 'content-length') ?? String(rest.length)
  if (!/^\d+$/.test(length) || Number(length) > rest.length) {
    throw invalid(
      `a SIP message has the Content-Length "${length.slice(0, 20)}" and a body of ${rest.length} bytes`,
    )
  }
  const body = rest.toString('utf8', 0, Number(length))
  const [, method, uri] = /^([A-Z]+) (\S+) SIP\/2\.0$/.exec(first) ?? []
  if (method !== undefined && uri !== undefined) return { method, uri, headers, body }
  const [, status, reason = ''] = /^SIP\/2\.0 ([1-6]\d\d) ?(.*)$/.exec(first) ?? []
  if (status !== undefined) return { status: Number(status), reason, headers, body }
  throw invalid(`a SIP message begins with "${first.slice(0, 40)}"`)
}

function parseHeader(line: string): readonly [string, string] {
  const colon = line.indexOf(':')
  if (colon < 1) {
    throw invalid(`a SIP message has the header line "${line.slice(0, 40)}" without a name`)
  }
  const name = line.slice(0, colon).trim().toLowerCase()
  return [shortNames[name] ?? name, line.slice(colon + 1).trim()]
}

/** `start` is the request line or the status line. Content-Length is added. */
export function formatSip(start: string, headers: SipHeaders, body = ''): string {
  const lines = headers.map(([name, value]) => `${name}: ${value}\r\n`).join('')
  return `${start}\r\n${lines}content-length: ${Buffer.byteLength(body)}\r\n\r\n${body}`
}

/**
 * The response to a request that came from this address. It tells the address in Via (RFC 3581).
 */
export function formatResponse(
  request: SipRequest,
  status: number,
  headers: SipHeaders,
  host: string,
  port: number,
): string {
  const copied = request.headers
    .filter(([name]) => repeated.includes(name))
    .map(([name, value]): readonly [string, string] => {
      if (name === 'via') {
        return [name, value.replace(/;rport(?=;|$)/, `;received=${host};rport=${port}`)]
      }
      return [
        name,
        name === 'to' && !value.includes(';tag=') ? `${value};tag=${randomUUID()}` : value,
      ]
    })
  return formatSip(`SIP/2.0 ${status} ${reasons[status] ?? ''}`, [...copied, ...headers])
}

/**
 * The Authorization header that answers a challenge (RFC 7616). `uses` counts the requests that
 * used the challenge. Returns undefined for a challenge of another kind than Asterisk's.
 */
export function authorize(
  challenge: string,
  uses: number,
  method: string,
  uri: string,
  { username, password }: Credentials,
  cnonce: string = randomUUID(),
): string | undefined {
  const field = (name: string): string | undefined =>
    new RegExp(`\\b${name}\\s*=\\s*"?([^",]+)`, 'i').exec(challenge)?.[1]
  const realm = field('realm')
  const nonce = field('nonce')
  const opaque = field('opaque')
  const algorithm = field('algorithm') ?? 'MD5'
  const hash = { MD5: 'md5', 'SHA-256': 'sha256' }[algorithm.toUpperCase()]
  if (
    !/^digest /i.test(challenge) ||
    realm === undefined ||
    nonce === undefined ||
    hash === undefined
  ) {
    return undefined
  }
  const digest = (...parts: readonly string[]): string =>
    createHash(hash).update(parts.join(':')).digest('hex')
  const count = uses.toString(16).padStart(8, '0')
  const response = digest(
    digest(username, realm, password),
    nonce,
    count,
    cnonce,
    'auth',
    digest(method, uri),
  )
  return (
    `Digest username="${username}", realm="${realm}", nonce="${nonce}", uri="${uri}", response="${response}", algorithm=${algorithm}, ` +
    `qop=auth, nc=${count}, cnonce="${cnonce}"${opaque === undefined ? '' : `, opaque="${opaque}"`}`
  )
}
