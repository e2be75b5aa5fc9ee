/** Reads the parameters of a request as HTTP clients send them, and refuses what it would alter. */
import { isUtf8 } from 'node:buffer'
import { TextDecoder } from 'node:util'
import type { FastifyRequest } from 'fastify'
import { invalidArgument, LampfieldError } from '../../model/error.ts'
import type { App } from './route.ts'

declare module 'fastify' {
  interface FastifyContextConfig {
    /** Parses the fields of a JSON body or a form, before the validator coerces their types. */
    readonly parseFields?: (fields: RequestFields) => RequestFields
  }
}

export type RequestFields = Readonly<Record<string, unknown>>

/** As in Asterisk, parameters can be in the query or in the body. Routes read both as the query. */
export function addBodyParsers(app: App): void {
  const parseJson = app.getDefaultJsonParser('error', 'error')

  app.addContentTypeParser<Buffer>(
    'application/json',
    { parseAs: 'buffer' },
    (request, bytes, done) => {
      const text = decodeBody(bytes, charsetOf(request))
      if (text.trim() === '') return done(null, undefined)

      refuseRoundedFractions(text)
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
    if (['PUT', 'POST'].includes(request.method)) refuseUndecodedQuery(request.url)

    const { parseFields = withoutNulls } = request.routeOptions.config
    request.query = parseFields({
      ...(request.body as RequestFields),
      ...(request.query as RequestFields),
    })
  })
}

/** Many clients send null for a field without a value. The validator would make it 0 or ''. */
const withoutNulls = (fields: RequestFields): RequestFields =>
  Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== null))

/**
 * Parses the fields of a shared value. The validator makes a string of its `value`, also inside an
 * array, so this throws `refusal` for a null or a number that has lost digits.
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

/** The standard name of the declared charset. It is UTF-8 if none is declared, or an unknown one. */
function charsetOf({ headers }: FastifyRequest): string {
  const [, label] = /;\s*charset="?([^";\s]+)/i.exec(headers['content-type'] ?? '') ?? []
  try {
    return new TextDecoder(label).encoding
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ERR_ENCODING_NOT_SUPPORTED') throw error
    return 'utf-8'
  }
}

function decodeBody(bytes: Buffer, charset: string): string {
  const decoder = new TextDecoder(detectEncoding(bytes, charset), { fatal: true })
  try {
    // Without `stream`, Node.js 20 takes Windows-1252 for Latin-1, which lacks the euro sign.
    return decoder.decode(bytes, { stream: true }) + decoder.decode()
  } catch (cause) {
    throw new LampfieldError(
      'invalid-argument',
      `the body is not ${decoder.encoding.toUpperCase()}: send UTF-8, or declare its encoding in the header Content-Type, such as "; charset=iso-8859-1"`,
      { cause },
    )
  }
}

function detectEncoding(bytes: Buffer, charset: string): string {
  // Some clients declare Latin-1 or ASCII whatever they send. Both are read as Windows-1252, and
  // real text in it is almost never valid UTF-8, unless it is the same in both.
  if (charset === 'windows-1252' && isUtf8(bytes)) return 'utf-8'

  // The label "utf-16" leaves the byte order to a mark.
  const hasBigEndianMark = bytes[0] === 0xfe && bytes[1] === 0xff
  return charset === 'utf-16le' && hasBigEndianMark ? 'utf-16be' : charset
}

/** `URLSearchParams` knows only UTF-8, and replaces other bytes. `form` has a character a byte. */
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

/** Fastify leaves the escapes in a parameter that is not UTF-8, so `Zo%EB` would be stored. */
function refuseUndecodedQuery(url: string): void {
  if (!isUtf8(unescapeBytes(url))) {
    throw invalidArgument(
      'the query is not UTF-8: encode it as UTF-8, and write a percent sign as %25',
    )
  }
}

/** Only the source shows that a fraction has more digits than a number can hold. */
function refuseRoundedFractions(json: string): void {
  for (const [, digits = ''] of json.matchAll(/"value"\s*:\s*(-?(?=[\d.]{17})\d+\.\d+)/g)) {
    const isExact = String(Number(digits)) === digits.replace(/\.0+$|(?<=[1-9])0+$/, '')
    if (!isExact) {
      throw invalidArgument('a value has more digits than a number holds: send it as a string')
    }
  }
}
