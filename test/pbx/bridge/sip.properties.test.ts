import { describe, expect, test } from 'vitest'
import { formatSip, parseSip } from '../../../src/pbx/bridge/sip/message.ts'
import { anyString, fc, printable } from '../../support/properties.ts'

const headerValue = printable.map((text) => text.trim())
const requiredHeaders = ['via', 'from', 'to', 'call-id', 'cseq'].map((name) =>
  fc.tuple(fc.constant(name), headerValue),
)
const otherHeaderName = fc.oneof(
  fc.stringMatching(/^[a-z][a-z-]{1,12}$/),
  fc.constantFrom('via', 'constructor'),
)
const headers = fc
  .tuple(fc.tuple(...requiredHeaders), fc.array(fc.tuple(otherHeaderName, headerValue)))
  .map((lists) => lists.flat())

const contentLengthHeader = (body: string) => ['content-length', String(Buffer.byteLength(body))]

describe('a SIP message', () => {
  test('round-trips as a request', async () => {
    const methods = fc.constantFrom('PUBLISH', 'MESSAGE', 'OPTIONS')
    const uris = fc.stringMatching(/^sip:[!-~]+$/)

    await fc.assert(
      fc.property(methods, uris, headers, anyString, (method, uri, headers, body) => {
        const parsed = parseSip(Buffer.from(formatSip(`${method} ${uri} SIP/2.0`, headers, body)))
        expect(parsed).toEqual({
          method,
          uri,
          headers: [...headers, contentLengthHeader(body)],
          body,
        })
      }),
    )
  })

  test('round-trips as a response', async () => {
    const statuses = fc.integer({ min: 100, max: 699 })

    await fc.assert(
      fc.property(statuses, headerValue, headers, anyString, (status, reason, headers, body) => {
        const parsed = parseSip(
          Buffer.from(formatSip(`SIP/2.0 ${status} ${reason}`, headers, body)),
        )
        expect(parsed).toEqual({
          status,
          reason,
          headers: [...headers, contentLengthHeader(body)],
          body,
        })
      }),
    )
  })
})
