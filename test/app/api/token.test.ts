/** Tests the token that a node generates, and the alarm about dialplans that do not send it. */
import { readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { PassThrough, Readable } from 'node:stream'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { run } from '../../../src/app/cli/program.ts'
import { systemClock } from '../../../src/engine/basics/clock.ts'
import { cli } from '../../support/cli.ts'
import { NodeWithApi } from '../../support/served-node.ts'

const address = { host: '127.0.0.1', port: 0 }
let skippedMs = 0
let served: NodeWithApi
let tokenFile: string

beforeAll(async () => {
  const clock = { ...systemClock, now: () => systemClock.now() + skippedMs }
  served = await NodeWithApi.start('pbx1', [], { clock })
  tokenFile = join(served.directory, 'http.token')
  rmSync(tokenFile)
  await served.server.configureHttp(address)
})
afterAll(() => served[Symbol.asyncDispose]())

const readToken = (): string => readFileSync(tokenFile, 'utf8').trim()

async function statusOf(path: string, token?: string, userAgent = 'curl'): Promise<number> {
  const headers = {
    'user-agent': userAgent,
    ...(token !== undefined && { authorization: `Bearer ${token}` }),
  }
  const response = await fetch(served.url + path, { headers })
  await response.body?.cancel()
  return response.status
}

describe('a node without a token file', () => {
  test('serves only its probes without a token, even on loopback', async () => {
    for (const path of ['/', '/metrics', '/db/desk/104', '/where/PJSIP/1', '/api/v1/node']) {
      expect(await statusOf(path), path).toBe(401)
    }
    expect(await statusOf('/healthz')).toBe(200)
    await expect.poll(() => statusOf('/readyz')).toBe(200)
  })

  test('generates a private token once', async () => {
    const token = readToken()
    await served.server.stop()
    await served.server.start(address)

    expect(token).toMatch(/^[\da-f]{48}$/)
    expect(statSync(tokenFile).mode & 0o777).toBe(0o600)
    expect(await statusOf('/api/v1/node', token)).toBe(200)
  })

  test('replaces a token file that a crash has left empty', async () => {
    const oldToken = readToken()
    writeFileSync(tokenFile, '')
    await served.server.configureHttp(address)

    expect(await statusOf('/api/v1/node', oldToken)).toBe(401)
    expect(await statusOf('/api/v1/node', readToken())).toBe(200)
  })

  test('has its token shown by status in a terminal, and nowhere else', async () => {
    const args = ['status', '--data-dir', served.directory]
    const terminal = Object.assign(new PassThrough(), { isTTY: true })
    await run(args, { env: {}, stdin: Readable.from([]), stdout: terminal, stderr: terminal })

    expect(String(terminal.read())).toContain(`http://lampfield:${readToken()}@127.0.0.1:`)
    expect((await cli(args)).out).not.toContain(readToken())
    expect((await cli([...args, '--json'])).out).not.toContain(readToken())
  })
})

describe('a refused dialplan', () => {
  const asterisk = 'asterisk-libcurl-agent/1.0'
  const alarm = async (): Promise<string | undefined> =>
    (await served.client.request('getNode')).conditions?.find(
      ({ kind }) => kind === 'dialplan-refused',
    )?.message

  test('raises an alarm until the same kind of request succeeds', async () => {
    await statusOf('/db/desk/104')
    await statusOf('/where/PJSIP/100', undefined, asterisk)
    await statusOf('/db/desk/104', readToken(), asterisk)
    await expect.poll(alarm).toContain('(GET /where)')

    await statusOf('/where/PJSIP/101', readToken(), asterisk)
    await expect.poll(alarm).toBeUndefined()
  })

  test('is not hidden by a lookup in another family that succeeds', async () => {
    await statusOf('/db/blacklist/5550101', undefined, asterisk)
    await statusOf('/db/cidname/5550101', readToken(), asterisk)
    await expect.poll(alarm).toContain('(GET /db/blacklist)')

    await statusOf('/db/blacklist/5550102', readToken(), asterisk)
    await expect.poll(alarm).toBeUndefined()
  })

  test('for pickup is not hidden by a call that succeeds', async () => {
    await statusOf('/where/PJSIP/100?ringing=true', undefined, asterisk)
    await statusOf('/where/PJSIP/100', readToken(), asterisk)
    await expect.poll(alarm).toContain('(GET /where?ringing)')

    await statusOf('/where/PJSIP/101?ringing=true', readToken(), asterisk)
    await expect.poll(alarm).toBeUndefined()
  })

  test('is forgotten after an hour', async () => {
    await statusOf('/db/desk/104', 'wrong', asterisk)
    await expect.poll(alarm).toContain('(GET /db/desk)')

    skippedMs += 3_600_000
    await expect.poll(alarm).toBeUndefined()
  })
})
