import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest'
import { ApiClient } from '../../../src/app/api/client/client.ts'
import { parseRemoteNode } from '../../../src/app/api/client/remote.ts'
import { cli, startNode, type DaemonProcess } from '../../support/cli.ts'
import { makeTempDirectory } from '../../support/machine.ts'
import { NodeWithApi } from '../../support/served-node.ts'

const directory = makeTempDirectory()
const tokenFile = join(directory, 'token')
const readTokenFile = join(directory, 'read-token')
const headers = { authorization: 'Bearer the-token-that-only-reads' }
let node: DaemonProcess
let url: string

beforeAll(async () => {
  writeFileSync(tokenFile, 'the-token-that-also-writes', { mode: 0o600 })
  writeFileSync(readTokenFile, 'the-token-that-only-reads', { mode: 0o600 })
  const tokens = ['--http-token-file', tokenFile, '--http-read-token-file', readTokenFile]
  node = await startNode(join(directory, 'data'), ['--http', '127.0.0.1:0', ...tokens])
  url = await vi.waitUntil(
    () => /the web UI is at (http[^\s"]+?)\/?[\s"]/.exec(node.log())?.[1],
    60_000,
  )
})
afterAll(() => node.stop())

const clientWithToken = (file: string): ApiClient => new ApiClient('', parseRemoteNode(url, file))

describe('the read-only token', () => {
  test('reads values and metrics', async () => {
    await clientWithToken(tokenFile).request('putValue', {
      key: 'desk/100',
      query: { value: '5001' },
    })

    expect(await clientWithToken(readTokenFile).request('listValues', { query: {} })).toEqual([
      { key: 'desk/100', value: '5001' },
    ])
    expect((await fetch(`${url}/metrics`, { headers })).status).toBe(200)
  })

  test('is refused by every route that changes something', async () => {
    const description = await fetch(`${url}/api/v1/openapi.json`, { headers })
    const { paths } = (await description.json()) as { paths: Record<string, object> }
    const writes = Object.entries(paths).flatMap(([path, operations]) =>
      Object.keys(operations).flatMap((method) => (method === 'get' ? [] : { path, method })),
    )
    expect(writes).toContainEqual({ path: '/api/v1/db', method: 'delete' })

    for (const { path, method } of writes) {
      const { status } = await fetch(url + path.replace('{name}', 'desk/100'), { method, headers })
      expect(status, `${method} ${path}`).toBe(403)
    }
  })

  test('is given as the reason when a large import is refused', async () => {
    const values = Array.from({ length: 20_000 }, (_, n) => ({
      key: `a/${n}`,
      value: 'x'.repeat(900),
    }))

    await expect(
      clientWithToken(readTokenFile).requestBulk('importValues', { query: {}, body: { values } }),
    ).rejects.toThrow('token is read-only')
  })

  test('does not open HTTP to others if it is the only token file', async () => {
    await using served = await NodeWithApi.start('alone')
    await served.server.configureHttp({ host: '127.0.0.1', port: 0, readTokenFile })

    expect((await fetch(`${served.url}/api/v1/db/desk/1?value=1`, { method: 'PUT' })).status).toBe(
      401,
    )
  })

  test('must differ from the token that writes', async () => {
    await using served = await NodeWithApi.start('alone')
    const options = { host: '127.0.0.1', port: 0, tokenFile, readTokenFile: tokenFile }

    await expect(served.server.configureHttp(options)).rejects.toMatchObject({
      code: 'file-invalid',
    })
  })

  test('is reported by config check if its file is unreadable', async () => {
    const config = join(directory, 'lampfield.conf')
    writeFileSync(config, '[general]\nhttp = 8090\nhttp_read_token_file = nowhere\n')

    const { out } = await cli(['config', 'check', config])
    expect(out).toContain(`${config}:3: the token file ${directory}/nowhere cannot be read`)
  })
})
