/**
 * Parses the JSON and form bodies of API requests, as UTF-8 or in the charset that the client
 * declares. Also rejects input that parsing would silently alter, such as invalid UTF-8 or a
 * `value` field that is a number with too many digits.
 */
import { isUtf8 } from 'node:buffer'
import { normalizeEncoding } from '@exodus/bytes/encoding.js'
import type { FastifyInstance, FastifyRequest } from 'fastify'
import type { TObject } from 'typebox'
import { anObject } from '../../../engine/model/arguments.ts'
import { invalidArgument, LampfieldError } from '../../../engine/model/error.ts'
import { decode } from '../../user-io/decode.ts'

declare module 'fastify' {
  interface FastifyContextConfig {
    /**
     * A route's own preprocessing of request parameters, which runs before the schema validator
     * coerces their types. By default, null fields are dropped.
     */
    readonly parseFields?: (fields: RequestFields) => RequestFields
  }
}

export type RequestFields = Readonly<Record<string, unknown>>

/**
 * Registers the parsers for JSON and form bodies. As in Asterisk's REST interface, parameters may
 * be sent in the query string or in the body, so both are merged into `request.query`.
 */
export function addBodyParsers(app: FastifyInstance): void {
  const parseJson = app.getDefaultJsonParser('error', 'error')

  app.addContentTypeParser<Buffer>(
    'application/json',
    { parseAs: 'buffer' },
    (request, bytes, done) => {
      const text = decodeBody(bytes, charsetOf(request))
      if (text.trim() === '') return done(null, undefined)

      assertDecimalsAreExact(text)
      return parseJson(request, text, done)
    },
  )

  app.addContentTypeParser(
    'application/x-www-form-urlencoded',
    { parseAs: 'buffer' },
    async (request: FastifyRequest, bytes: Buffer) =>
      parseForm(bytes.toString('latin1'), charsetOf(request)),
  )

  app.addHook('preValidation', async (request) => {
    if (['PUT', 'POST'].includes(request.method)) assertQueryIsUtf8(request.url)

    const { parseFields = withoutNulls } = request.routeOptions.config
    request.query = parseFields({
      ...parametersInBody(request),
      ...(request.query as RequestFields),
    })
  })
}

/**
 * Returns the fields of the body that are parameters of the route. The rest is not copied, because
 * the body of a malformed import can have millions of fields, items or characters.
 */
function parametersInBody({ body, routeOptions }: FastifyRequest): RequestFields {
  if (!anObject.test(body)) return {}

  const fields = body as RequestFields
  const query = routeOptions.schema?.querystring as TObject | undefined
  const names = Object.keys(query?.properties ?? {}).filter((name) => Object.hasOwn(fields, name))
  return Object.fromEntries(names.map((name) => [name, fields[name]]))
}

/**
 * Drops null fields from a request. Many clients send null for an omitted parameter, and the schema
 * validator would coerce null to 0 or ''.
 */
const withoutNulls = (fields: RequestFields): RequestFields =>
  Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== null))

/**
 * Validates the fields of a request that writes a shared value, and drops optional fields that are
 * null. Throws if `value` is null or a number too large to be exact, because the schema validator
 * would silently turn either into the wrong string. `[null]` is rejected too, because the validator
 * unwraps arrays.
 */
export function parseValueFields(
  fields: RequestFields,
  errorMessage = 'the value is null or a long number',
): RequestFields {
  const [value] = [fields['value']].flat()
  const isRounded = typeof value === 'number' && Math.abs(value) > Number.MAX_SAFE_INTEGER
  if (value === null || isRounded) throw invalidArgument(`${errorMessage}: send it as a string`)
  return Object.values(fields).includes(null) ? withoutNulls(fields) : fields
}

/** Returns the charset in the Content-Type header, or `utf-8` if it is missing or unknown. */
function charsetOf({ headers }: FastifyRequest): string {
  const [, label = ''] = /;\s*charset="?([^";\s]+)/i.exec(headers['content-type'] ?? '') ?? []
  return normalizeEncoding(label) ?? 'utf-8'
}

function decodeBody(bytes: Buffer, charset: string): string {
  // The API accepts UTF-8 that is declared as Latin-1 or ASCII, both of which are Windows-1252 here.
  const encoding = charset === 'windows-1252' && isUtf8(bytes) ? 'utf-8' : charset
  try {
    return decode(bytes, { encoding, fatal: true })
  } catch (cause) {
    throw new LampfieldError(
      'invalid-argument',
      `the body is not ${encoding.toUpperCase()}: send UTF-8, or declare its encoding in the Content-Type header, such as "; charset=iso-8859-1"`,
      { cause },
    )
  }
}

/**
 * Parses a URL-encoded form in the given charset. `form` must hold one character per byte
 * (Latin-1). `URLSearchParams` is not used, because it only supports UTF-8 and silently replaces
 * invalid bytes.
 */
function parseForm(form: string, charset: string): Record<string, string> {
  const fields = form.split('&').map((field) => {
    const [name = '', ...value] = field.split('=')
    return [name, value.join('=')].map((part) => decodeBody(unescapeBytes(part), charset))
  })
  return Object.fromEntries(fields)
}

function unescapeBytes(escaped: string): Buffer {
  const unescaped = escaped
    .replaceAll('+', ' ')
    .replaceAll(/%([\da-f]{2})/gi, (_, hex: string) => String.fromCharCode(parseInt(hex, 16)))
  return Buffer.from(unescaped, 'latin1')
}

/**
 * Throws if the percent-escapes in a URL are not valid UTF-8. Fastify leaves such a parameter
 * undecoded, so `Zo%EB` would be stored literally.
 */
function assertQueryIsUtf8(url: string): void {
  if (!isUtf8(unescapeBytes(url))) {
    throw invalidArgument(
      'the query is not UTF-8: encode it as UTF-8, and write a percent sign as %25',
    )
  }
}

/**
 * Throws if a `value` in the JSON is a decimal number that would lose digits when parsed. This has
 * to inspect the JSON text, because the loss cannot be detected after parsing.
 */
function assertDecimalsAreExact(json: string): void {
  for (const [, digits = ''] of json.matchAll(/"value"\s*:\s*(-?(?=[\d.]{17})\d+\.\d+)/g)) {
    const isExact = String(Number(digits)) === digits.replace(/\.0+$|(?<=[1-9])0+$/, '')
    if (!isExact) {
      throw invalidArgument('a value has too many digits for a JSON number: send it as a string')
    }
  }
}
