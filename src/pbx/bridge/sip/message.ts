/** Parses and formats the subset of SIP messages (RFC 3261) that a node exchanges with Asterisk. */
import { randomUUID } from 'node:crypto'
import { invalidArgument } from '../../../engine/model/error.ts'

/** SIP headers in message order. Names are in lower case, with compact forms expanded. */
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

/**
 * Size limit for an incoming SIP message. The longest message expected from Asterisk, the state of
 * a device with a 512-byte name, is about 1,500 bytes.
 */
const maxMessageBytes = 8192

/** Full names of the one-letter headers that Asterisk sends with `compact_headers = yes`. */
const compactHeaderNames = new Map([
  ['c', 'content-type'],
  ['f', 'from'],
  ['i', 'call-id'],
  ['l', 'content-length'],
  ['o', 'event'],
  ['t', 'to'],
  ['v', 'via'],
])

/** Headers that every SIP message must have, and that a response copies from its request. */
const mandatoryHeaders = ['via', 'from', 'to', 'call-id', 'cseq']

const reasonPhrases: Readonly<Record<number, string>> = {
  200: 'OK',
  400: 'Bad Request',
  405: 'Method Not Allowed',
  489: 'Bad Event',
}

export const headerOf = (
  { headers }: { readonly headers: SipHeaders },
  name: string,
): string | undefined => headers.find(([headerName]) => headerName === name)?.[1]

export const isSuccess = ({ status }: SipResponse): boolean => status >= 200 && status < 300

export const challengeOf = (response: SipResponse): string | undefined =>
  response.status === 401 ? headerOf(response, 'www-authenticate') : undefined

/**
 * Returns whether a request starts a new publication (RFC 3903, 4.2), as Asterisk's first PUBLISH
 * after startup does.
 */
export const isInitialPublish = (request: SipRequest): boolean =>
  request.method === 'PUBLISH' && headerOf(request, 'sip-if-match') === undefined

/**
 * Parses a datagram as a SIP request or response. Throws an `invalid-argument` error that describes
 * the defect if the message is malformed.
 */
export function parseSip(data: Buffer): SipRequest | SipResponse {
  if (data.length > maxMessageBytes) {
    throw invalidArgument(`a SIP message has ${data.length} bytes: the limit is ${maxMessageBytes}`)
  }
  const headersEnd = data.indexOf('\r\n\r\n')
  if (headersEnd < 0) throw invalidArgument('a SIP message has no empty line after its headers')

  const unfolded = data.toString('utf8', 0, headersEnd).replaceAll(/\r\n[ \t]+/g, ' ')
  const [startLine = '', ...lines] = unfolded.split('\r\n')
  const headers = lines.map(parseHeader)
  const missingHeader = mandatoryHeaders.find((name) => headerOf({ headers }, name) === undefined)
  if (missingHeader !== undefined) {
    throw invalidArgument(`a SIP message has no ${missingHeader} header`)
  }

  const body = parseBody(data.subarray(headersEnd + 4), headers)

  const [, method, uri] = /^([A-Z]+) (\S+) SIP\/2\.0$/.exec(startLine) ?? []
  if (method !== undefined && uri !== undefined) return { method, uri, headers, body }

  const [, status, reason = ''] = /^SIP\/2\.0 ([1-6]\d\d) ?(.*)$/.exec(startLine) ?? []
  if (status !== undefined) return { status: Number(status), reason, headers, body }

  throw invalidArgument(`a SIP message begins with "${startLine.slice(0, 40)}"`)
}

function parseBody(data: Buffer, headers: SipHeaders): string {
  const length = headerOf({ headers }, 'content-length') ?? String(data.length)
  if (!/^\d+$/.test(length) || Number(length) > data.length) {
    throw invalidArgument(
      `a SIP message has the Content-Length "${length.slice(0, 20)}" ` +
        `and a body of ${data.length} bytes`,
    )
  }
  return data.toString('utf8', 0, Number(length))
}

function parseHeader(line: string): readonly [string, string] {
  const colon = line.indexOf(':')
  if (colon < 1) {
    throw invalidArgument(`a SIP message has the header line "${line.slice(0, 40)}" without a name`)
  }
  const name = line.slice(0, colon).trim().toLowerCase()
  return [compactHeaderNames.get(name) ?? name, line.slice(colon + 1).trim()]
}

/** Serialises a SIP message and adds Content-Length. `startLine` is the request or status line. */
export function formatSip(startLine: string, headers: SipHeaders, body = ''): string {
  const lines = headers.map(([name, value]) => `${name}: ${value}\r\n`).join('')
  return `${startLine}\r\n${lines}content-length: ${Buffer.byteLength(body)}\r\n\r\n${body}`
}

/**
 * Serialises the response to a request. `host` and `port` are the request's source address, which
 * is recorded in the Via header (RFC 3581).
 */
export function formatResponse(
  request: SipRequest,
  status: number,
  headers: SipHeaders,
  host: string,
  port: number,
): string {
  const copiedHeaders = request.headers
    .filter(([name]) => mandatoryHeaders.includes(name))
    .map(([name, value]): readonly [string, string] => {
      if (name === 'via') {
        return [name, value.replace(/;rport(?=;|$)/, `;received=${host};rport=${port}`)]
      }
      if (name === 'to' && !value.includes(';tag=')) return [name, `${value};tag=${randomUUID()}`]
      return [name, value]
    })
  return formatSip(`SIP/2.0 ${status} ${reasonPhrases[status] ?? ''}`, [
    ...copiedHeaders,
    ...headers,
  ])
}
