import { describe, expect, test } from 'vitest'
import { formatSip, parseSip } from '../../../src/asterisk/sip/message.ts'
import { anyString, fc, printable } from '../../support/properties.ts'

const value = printable.map((text) => text.trim())
const required = ['via', 'from', 'to', 'call-id', 'cseq'].map((name) =>
  fc.tuple(fc.constant(name), value),
)
const otherName = fc.oneof(
  fc.stringMatching(/^[a-z][a-z-]{1,12}$/),
  fc.constantFrom('via', 'constructor'),
)
const headers = fc
  .tuple(fc.tuple(...required), fc.array(fc.tuple(otherName, value)))
  .map((lists) => lists.flat())

const lengthOf = (body: string) => ['content-length', String(Buffer.byteLength(body))]

describe('a SIP message', () => {
  test('round-trips as a request', () => {
    const methods = fc.constantFrom('PUBLISH', 'MESSAGE', 'OPTIONS')
    const uris = fc.stringMatching(/^sip:[!-~]+$/)

    fc.assert(
      fc.property(methods, uris, headers, anyString, (method, uri, headers, body) => {
        const read = parseSip(Buffer.from(formatSip(`${method} ${uri} SIP/2.0`, headers, body)))
        expect(read).toEqual({ method, uri, headers: [...headers, lengthOf(body)], body })
      }),
    )
  })

  test('round-trips as a response', () => {
    const statuses = fc.integer({ min: 100, max: 699 })

    fc.assert(
      fc.property(statuses, value, headers, anyString, (status, reason, headers, body) => {
        const read = parseSip(Buffer.from(formatSip(`SIP/2.0 ${status} ${reason}`, headers, body)))
        expect(read).toEqual({ status, reason, headers: [...headers, lengthOf(body)], body })
      }),
    )
  })
})
