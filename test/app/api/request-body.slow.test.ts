/**
 * Sends requests the way common HTTP clients do, and checks that each value is either stored
 * exactly as meant or refused.
 */
import { afterAll, beforeEach, describe, expect, test } from 'vitest'
import { ifNotFound } from '../../../src/app/api/client/fallbacks.ts'
import { NodeWithApi, skipSearchForServers } from '../../support/served-node.ts'
import { fetchWithToken } from '../../support/http-token.ts'

skipSearchForServers()

const served = await NodeWithApi.start('alpha')
afterAll(() => served[Symbol.asyncDispose]())
beforeEach(async () => void (await served.node.unset('shared_db', 'a/b')))

const json = 'application/json'
const form = 'application/x-www-form-urlencoded'
const latin1 = (text: string): Buffer => Buffer.from(text, 'latin1')
const storedValue = (): unknown => served.node.get('shared_db', 'a/b')

async function send(route: string, body: string | Buffer, type = json) {
  const [method, path] = route.split(' ') as [string, string]
  const headers = { 'content-type': type, accept: json }
  const response = await fetchWithToken(served.url + path, { method, headers, body })
  return { status: response.status, text: await response.text() }
}
const put = (body: string | Buffer, type?: string) => send('PUT /api/v1/db/a/b', body, type)
const badRequest = (remedy: string) => ({ status: 400, text: expect.stringContaining(remedy) })

describe('the charset of a request', () => {
  test.for([
    [json, '{"value":"Zoë €"}'],
    [json, '\ufeff{"value":"Zoë €"}'],
    [`${json}; charset=ISO-8859-1`, latin1('{"value":"Zoë \x80"}')],
    [`${json};charset="iso-8859-15"`, latin1('{"value":"Zoë \xa4"}')],
    [`${json}; charset=utf-16`, Buffer.from('{"value":"Zoë €"}', 'utf16le')],
    [`${json}; charset=utf-16`, Buffer.from('\ufeff{"value":"Zoë €"}', 'utf16le').swap16()],
    [form, 'value=Zo%C3%AB+€'],
    [`${form}; charset=windows-1252`, 'value=Zo%EB+%80'],
  ] as const)('a body of the type %s is read in its charset (%#)', async ([type, body]) => {
    await put(body, type)
    expect(storedValue()).toBe('Zoë €')
  })

  test.for(['iso-8859-1', 'us-ascii', 'utf8mb4'])(
    'UTF-8 that is declared as %s is still read as UTF-8',
    async (charset) => {
      await put('{"value":"Zoë"}', `${json}; charset=${charset}`)
      expect(storedValue()).toBe('Zoë')
    },
  )

  test('an import is read in its charset', async () => {
    const body = latin1('{"values":[{"key":"a/b","value":"Zoë"}]}')
    await send('POST /api/v1/db', body, `${json}; charset=iso-8859-1`)
    expect(storedValue()).toBe('Zoë')
  })

  test.for([
    ['PUT /api/v1/db/a/b', '{"value":"Zoë"}', json],
    ['PUT /api/v1/db/a/b', '{"value":"Zoë"}', `${json}; charset=utf-8`],
    ['POST /api/v1/db', '{"values":[{"key":"a/b","value":"Zoë"}]}', json],
    ['POST /db/a/b', 'value=Zo%EB', form],
  ] as const)('%s refuses undeclared Latin-1 with the remedy (%#)', async ([route, body, type]) => {
    expect(await send(route, latin1(body), type)).toEqual(badRequest('charset=iso-8859-1'))
    expect(storedValue()).toBeUndefined()
  })

  test('Latin-1 in the query is refused', async () => {
    expect(await send('PUT /api/v1/db/a/b?value=Zo%EB', '')).toEqual(
      badRequest('encode it as UTF-8'),
    )
  })
})

describe('the value in a request', () => {
  test.for(['null', '[null]', '12345678901234567890', '0.12345678901234567890'])(
    'the value %s is refused, alone and in an import',
    async (value) => {
      const values = `{"values":[{"key":"a/b","value":${value}}]}`

      expect(await put(`{"value":${value}}`)).toEqual(badRequest('send it as a string'))
      expect(await send('POST /api/v1/db', values)).toEqual(badRequest('send it as a string'))
      expect(storedValue()).toBeUndefined()
    },
  )

  test.for(['5001', '1766908446.123456', 'true'])(
    'the value %s is stored as it is',
    async (value) => {
      await put(`{"value":${value}}`)
      expect(storedValue()).toBe(value)
    },
  )

  test('the dialplan route refuses a number that would lose digits', async () => {
    const result = await send('POST /db/a/b', '{"value":12345678901234567890}')
    expect(result).toEqual(badRequest('send it as a string'))
  })

  test('the dialplan route deletes a key for null, as it does for an empty value', async () => {
    await served.node.set('shared_db', 'a/b', 'x')
    await send('POST /db/a/b', '{"value":null}')
    expect(storedValue()).toBeUndefined()
  })

  test('an empty body is the same as none', async () => {
    await send('PUT /api/v1/db/a/b?value=100%', '')
    expect(storedValue()).toBe('100%')

    await send('DELETE /api/v1/db/a/b', '')
    expect(storedValue()).toBeUndefined()
  })

  test('null for ttlMs means no expiry', async () => {
    await put('{"value":"x","ttlMs":null}')
    expect(
      await served.client.request('getValue', { key: 'a/b' }).catch(ifNotFound(undefined)),
    ).toEqual({
      key: 'a/b',
      value: 'x',
      version: expect.any(String),
    })
  })

  test('null for a message count is treated as missing, not as 0', async () => {
    const result = await send('PUT /api/v1/mailboxes/100', '{"oldMessages":null,"newMessages":1}')
    expect(result).toEqual(badRequest('oldMessages'))
  })

  test.for(['{"value":', '{"value":"x","__proto__":{}}'])(
    'the JSON %s is refused',
    async (body) => {
      expect((await put(body)).status).toBe(400)
    },
  )
})

describe('an unknown field', () => {
  const unknownFields = { name: '100@default', api_key: 'user:secret' }
  const counts = { oldMessages: 1, newMessages: 2 }
  const values = [{ key: 'a/b', value: 'x', ...unknownFields }]

  describe.for(['query', 'body'])('in the %s is ignored', (location) => {
    const write = (route: string, fields: object) =>
      location === 'query'
        ? send(`${route}?${new URLSearchParams(unknownFields).toString()}`, JSON.stringify(fields))
        : send(route, JSON.stringify({ ...fields, ...unknownFields }))

    test.for([
      ['PUT /api/v1/mailboxes/100@default', counts, 'mwi', '100@default', counts],
      [
        'PUT /api/v1/deviceStates/Custom:x',
        { deviceState: 'BUSY' },
        'device_state',
        'Custom:x',
        'BUSY',
      ],
      ['PUT /api/v1/db/a/b', { value: 'x' }, 'shared_db', 'a/b', 'x'],
      ['POST /db/a/b', { value: 'x' }, 'shared_db', 'a/b', 'x'],
      ['POST /api/v1/db', { values }, 'shared_db', 'a/b', 'x'],
      ['PUT /api/v1/db', { family: 'a', values }, 'shared_db', 'a/b', 'x'],
    ] as const)('by %s', async ([route, fields, channel, key, value]) => {
      await served.node.unset(channel, key)
      expect((await write(route, fields)).status).toBeLessThan(300)
      expect(served.node.get(channel, key)).toEqual(value)
    })

    test.for([
      ['PUT /api/v1/logLevel', { level: 'info' }],
      ['POST /api/v1/roundTrips', { changes: 1 }],
      ['DELETE /api/v1/db', { family: 'a' }],
    ] as const)('by %s', async ([route, fields]) => {
      expect((await write(route, fields)).status).toBeLessThan(300)
    })
  })
})

describe('a body of the wrong form', () => {
  test.for([
    ['[{"key":"a/b","value":"x"}]', json],
    ['{"a/b":"x"}', json],
    ['"a/b"', json],
    ['a/b,x', 'text/plain'],
    ['{"values":[{"key":"a/b","value":"x"}]}', form],
  ] as const)('gets the right form of an import: %s as %s', async ([body, type]) => {
    for (const route of ['POST /api/v1/db', 'PUT /api/v1/db?family=a']) {
      const { status, text } = await send(route, body, type)
      expect(status).toBe(400)
      expect(JSON.parse(text).detail).toContain('application/json in the form {"values": [{"key":')
    }
  })

  test('is ignored if the query has the parameters, as with the empty array of PHP', async () => {
    await send('PUT /api/v1/db/a/b?value=x', '[]')
    expect(storedValue()).toBe('x')
  })
})
