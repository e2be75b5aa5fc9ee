import { describe, expect, test } from 'vitest'
import { createAuthorizationHeader } from '../../../src/pbx/bridge/sip/digest.ts'
import {
  formatResponse,
  formatSip,
  headerOf,
  parseSip,
  type SipRequest,
} from '../../../src/pbx/bridge/sip/message.ts'

/** A request captured from Asterisk 23, with its original whitespace. */
const publishRequest = [
  'PUBLISH sip:lampfield@127.0.0.1:5070 SIP/2.0',
  'Via: SIP/2.0/UDP 127.0.0.1:5060;rport;branch=z9hG4bKPj719427c3-4f95-4137-a6f3-db327fa89151',
  'From: <sip:lampfield@127.0.0.1>;tag=2b27ed6a-8d26-465d-83d1-e4a37123ec27',
  'To: <sip:lampfield@127.0.0.1>',
  'Call-ID: 44afaf45-8776-4bdb-8950-701f656de4ca',
  'CSeq: 58548 PUBLISH',
  'Event: asterisk-devicestate',
  'SIP-If-Match: 5',
  'Expires: 60',
  'Max-Forwards: 70',
  'User-Agent: Asterisk',
  'Content-Type: application/json',
  'Content-Length:   103',
  '',
  '{"type":"devicestate","device":"Custom:mystate","state":"INUSE","cachable":1,"eid":"02:00:00:00:00:01"}',
].join('\r\n')

describe('SIP messages', () => {
  test('a PUBLISH of Asterisk is parsed', () => {
    const request = parseSip(Buffer.from(publishRequest)) as SipRequest
    expect(request).toMatchObject({ method: 'PUBLISH', uri: 'sip:lampfield@127.0.0.1:5070' })
    expect(JSON.parse(request.body)).toMatchObject({ device: 'Custom:mystate' })
  })

  test('a response copies the headers that identify its request', () => {
    const request = parseSip(Buffer.from(publishRequest)) as SipRequest
    const response = parseSip(
      Buffer.from(formatResponse(request, 200, [['sip-etag', 'a']], '127.0.0.1', 5060)),
    )
    expect(response).toMatchObject({ status: 200, reason: 'OK', body: '' })
    expect(headerOf(response, 'via')).toBe(
      'SIP/2.0/UDP 127.0.0.1:5060;received=127.0.0.1;rport=5060;branch=z9hG4bKPj719427c3-4f95-4137-a6f3-db327fa89151',
    )
    for (const name of ['from', 'call-id', 'cseq']) {
      expect(headerOf(response, name)).toBe(headerOf(request, name))
    }
    expect(headerOf(response, 'to')).toMatch(/^<sip:lampfield@127.0.0.1>;tag=./)
  })

  test('compact header names and folded lines are parsed', () => {
    const text = publishRequest
      .replace('Via:', 'v:')
      .replace('Event: ', 'o:\r\n\t')
      .replace('Content-Length:', 'l:')
    const request = parseSip(Buffer.from(text))
    expect(headerOf(request, 'event')).toBe('asterisk-devicestate')
    expect(request.body).toHaveLength(103)
  })

  test.each([
    ['', 'no empty line'],
    [publishRequest.replace('PUBLISH sip', 'PUBLISH  sip'), 'begins with "PUBLISH  sip'],
    [
      publishRequest.replace('Content-Length:   103', 'Content-Length: 104'),
      'Content-Length "104" and a body of 103 bytes',
    ],
    [publishRequest.replace('Content-Length:   103', 'Content-Length: -1'), 'Content-Length "-1"'],
    [publishRequest.replace(/Call-ID.*\r\n/, ''), 'no call-id header'],
    [publishRequest.replace('Expires: 60', 'Expires'), 'the header line "Expires" without a name'],
    [publishRequest + 'x'.repeat(8192), 'the limit is 8192'],
  ])('malformed message %# is rejected with its reason', (text, error) => {
    expect(() => parseSip(Buffer.from(text))).toThrow(error)
  })

  test('Content-Length counts the bytes of UTF-8', () => {
    const headers = ['via', 'from', 'to', 'call-id', 'cseq'].map((name) => [name, 'x'] as const)
    expect(parseSip(Buffer.from(formatSip('OPTIONS sip:a SIP/2.0', headers, '"Büro"'))).body).toBe(
      '"Büro"',
    )
  })
})

describe('digest authentication', () => {
  test.each([
    ['MD5', '8ca523f5e9506fed4657c9700eebdbec'],
    ['SHA-256', '753927fa0e85d155564e2e272a28d1802ca10daf4496794697cf8db5856cb6c1'],
  ])('matches the example of RFC 7616 with %s', (algorithm, response) => {
    const nonce = '7ypf/xlj9XXwfDPEoM4URrv/xwf94BcCAzFZH4GiTo0v'
    const challenge = `Digest realm="http-auth@example.org", qop="auth, auth-int", algorithm=${algorithm}, nonce="${nonce}", opaque="FQhe"`
    const credentials = { username: 'Mufasa', password: 'Circle of Life' }
    const authorization = createAuthorizationHeader(challenge, {
      method: 'GET',
      uri: '/dir/index.html',
      credentials,
      cnonce: 'f2/wE4q74E6zIJEtWaHKaf5wv/H5QzzpXusqGemxURZJ',
    })
    expect(authorization).toContain(`response="${response}"`)
    expect(authorization).toContain('opaque="FQhe"')
    expect(
      createAuthorizationHeader('Basic realm="asterisk"', { method: 'GET', uri: '/', credentials }),
    ).toBeUndefined()
  })
})
