/**
 * Tests the HTTP routes for shared values, which dialplans use, and the expiry of values and
 * states.
 */
import { execFileSync } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { afterAll, describe, expect, test } from 'vitest'
import { ifNotFound, wasFound } from '../../../src/app/api/client/fallbacks.ts'
import { bareEnv } from '../../support/home.ts'
import { example, root } from '../../support/manual-pages.ts'
import { NodeWithApi } from '../../support/served-node.ts'
import { fetchWithToken, httpToken } from '../../support/http-token.ts'

const served = await NodeWithApi.start('alpha')
afterAll(() => served[Symbol.asyncDispose]())

const postValue = (key: string, value: string): Promise<Response> =>
  fetchWithToken(`${served.url}/db/${key}`, {
    method: 'POST',
    body: new URLSearchParams({ value }),
  })
const getValue = async (key: string): Promise<string> =>
  (await fetchWithToken(`${served.url}/db/${key}`)).text()

describe('a conditional write', () => {
  const send = (method: string, query: string, headers = {}): Promise<Response> =>
    fetchWithToken(`${served.url}/api/v1/db/guarded/1?${query}`, { method, headers })
  const fetchTag = async (): Promise<string> => (await send('GET', '')).headers.get('etag')!

  test('is refused after any other write, even of the same value', async () => {
    expect((await send('PUT', 'value=a', { 'if-none-match': '*' })).status).toBe(204)
    expect((await send('PUT', 'value=b', { 'if-none-match': '*' })).status).toBe(412)

    const staleTag = await fetchTag()
    await served.client.request('putValue', {
      key: 'guarded/1',
      query: { value: 'a', ttlMs: 60_000 },
    })
    const refusal = await send('PUT', 'value=b', { 'if-match': staleTag })
    expect(await refusal.json()).toMatchObject({ status: 412, code: 'precondition-failed' })
    expect((await send('DELETE', '', { 'if-match': staleTag })).status).toBe(412)
    expect(await getValue('guarded/1')).toBe('a')

    const tag = await fetchTag()
    expect(await (await send('GET', '')).json()).toMatchObject({ version: tag.slice(1, -1) })
    expect((await send('DELETE', '', { 'if-match': `W/${tag}` })).status).toBe(204)
    expect((await send('PUT', 'value=b', { 'if-match': tag })).status).toBe(412)
  })

  test('succeeds only once if several clients send it at the same moment', async () => {
    await served.client.request('putValue', { key: 'guarded/1', query: { value: 'a' } })
    const headers = `host: alpha\r\nauthorization: Bearer ${httpToken}\r\nif-match: ${await fetchTag()}`
    const requests = ['keep-alive', 'keep-alive', 'close'].map(
      (connection, n) =>
        `PUT /api/v1/db/guarded/1?value=${n} HTTP/1.1\r\n${headers}\r\nconnection: ${connection}\r\n\r\n`,
    )

    // Pipelined in one packet, the requests reach their handlers in the same turn of the event loop.
    const socket = connect(Number(new URL(served.url).port), '127.0.0.1')
    socket.write(requests.join(''))
    const statuses = (await text(socket)).match(/(?<=HTTP\/1\.1 )\d+/g)
    expect(statuses).toEqual(['204', '412', '412'])
    await wasFound(served.client.request('deleteValue', { key: 'guarded/1' }))
  })
})

describe('shared values over HTTP', () => {
  test('are written, read and deleted by a dialplan, with any characters', async () => {
    for (const value of ['5001', '007', 'Zoë & "Jo" <b> ${SHELL(ls)} 100%;=,']) {
      expect(await (await postValue('AMPUSER/104/name', value)).text()).toBe('ok')
      expect(await getValue('AMPUSER/104/name')).toBe(value)
    }
    await served.client.request('putValue', { key: 'AMPUSERS/1', query: { value: '' } })
    expect(
      (await served.client.request('listValues', { query: { family: 'AMPUSER' } })).map(
        ({ key }) => key,
      ),
    ).toEqual(['AMPUSER/104/name'])
    expect(
      await served.client.request('getValue', { key: 'AMPUSERS/1' }).catch(ifNotFound(undefined)),
    ).toEqual({
      key: 'AMPUSERS/1',
      value: '',
      version: expect.any(String),
    })
    await postValue('AMPUSER/104/name', '')
    expect(await getValue('AMPUSER/104/name')).toBe('')
    expect(await wasFound(served.client.request('deleteValue', { key: 'AMPUSER/104/name' }))).toBe(
      false,
    )
  })

  test.each([
    ['desk', 'x', 'a family and a key'],
    ['desk/', 'x', 'a family and a key'],
    ['desk/1', 'two\nlines', 'control characters'],
    ['desk/1', 'x'.repeat(1001), 'at most 1000 characters'],
    ['CF/104', '0900123', 'set them in Asterisk'],
  ])('refuse an invalid key or value: %s (%#)', async (key, value, reason) => {
    const response = await postValue(key, value)
    expect([response.status, await response.text()]).toEqual([400, ''])
    await expect(served.client.request('putValue', { key, query: { value } })).rejects.toThrow(
      reason,
    )
    expect(await getValue(key)).toBe('')
  })

  test('keep their expiry if a script sends back what it has read, unless it adds ttlMs', async () => {
    const url = `${served.url}/api/v1/db/booking/1`
    const read = async () => (await (await fetchWithToken(url)).json()) as { expiresAt: number }
    const sendBack = async (changes: object) =>
      fetchWithToken(url, {
        method: 'PUT',
        headers: { 'content-type': 'application/json' },
        body: JSON.stringify({ ...(await read()), ...changes }),
      })
    const hoursLeft = async () => ((await read()).expiresAt - Date.now()) / 3_600_000
    await served.client.request('putValue', {
      key: 'booking/1',
      query: { value: 'Ann', ttlMs: 3_600_000 },
    })

    expect((await sendBack({ value: 'Bo' })).status).toBe(204)
    expect(await hoursLeft()).toBeCloseTo(1, 1)

    expect((await sendBack({ ttlMs: 7_200_000 })).status).toBe(204)
    expect(await hoursLeft()).toBeCloseTo(2, 1)
    await wasFound(served.client.request('deleteValue', { key: 'booking/1' }))
  })

  test('expire after ttlMs, as states do', async () => {
    const { client, node } = served
    const observedValues: unknown[] = []
    node.addEventListener('change', ({ detail }) => observedValues.push(detail.after))
    await client.request('setDeviceState', {
      key: 'Custom:job',
      query: { deviceState: 'INUSE', ttlMs: 50 },
    })
    await expect.poll(() => observedValues).toEqual(['INUSE', undefined])
    await client.request('putValue', { key: 'job/1', query: { value: 'running', ttlMs: 50 } })
    await expect.poll(() => observedValues).toEqual(['INUSE', undefined, 'running', undefined])
  })
})

describe("the manual's example with an abort signal", () => {
  test('withdraws its state', () => {
    const file = join(root, 'node_modules/.cache/signal.mts')
    mkdirSync(join(file, '..'), { recursive: true })
    writeFileSync(
      file,
      example('values.md', 'AbortController').replace(
        "'lampfield'",
        JSON.stringify(join(root, 'src/index.ts')),
      ),
    )
    const output = execFileSync(process.execPath, ['--import', 'tsx', file], {
      cwd: root,
      encoding: 'utf8',
      env: { ...bareEnv(), NO_COLOR: '1' },
    })
    expect(output).toMatch(
      /^\[\s+\{\s+key: 'Custom:door',\s+value: 'RINGING',\s+expiresAt: \d+\s+\}\s+\]\n$/,
    )
  })
})
