/** Checks that HTTP timeouts limit how long a connection is idle, not how long a transfer takes. */
import { once } from 'node:events'
import { connect, createServer, type AddressInfo, type Socket } from 'node:net'
import { pipeline } from 'node:stream'
import { setTimeout } from 'node:timers/promises'
import { describe, expect, test, type TestContext } from 'vitest'
import { cli } from '../../support/cli.ts'
import { fullTest } from '../../support/full-level.ts'
import { httpToken } from '../../support/http-token.ts'
import { NodeWithApi } from '../../support/served-node.ts'

const connectTo = ({ url }: NodeWithApi): Socket => connect(Number(new URL(url).port), '127.0.0.1')

async function listen(t: TestContext, onSocket: (socket: Socket) => void): Promise<string> {
  const server = createServer(onSocket).listen(0, '127.0.0.1')
  t.onTestFinished(() => void server.close())
  await once(server, 'listening')
  return `127.0.0.1:${(server.address() as AddressInfo).port}`
}

async function* throttleToOneMegabit(parts: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  for await (const part of parts) {
    await setTimeout(part.length / 125)
    yield part
  }
}

describe('HTTP', () => {
  fullTest('imports and exports 40,000 values at 1 Mbit/s', async (t) => {
    await using served = await NodeWithApi.start('pbx1')
    const proxyAddress = await listen(t, (client) => {
      const node = connectTo(served)
      // Ignore errors in the proxy: the CLI commands under test report a broken connection
      // themselves.
      pipeline(client, throttleToOneMegabit, node, () => {})
      pipeline(node, throttleToOneMegabit, client, () => {})
    })
    const remoteFlags = served.remoteFlags.with(1, proxyAddress)
    const rows = Array.from(
      { length: 40_000 },
      (_, index) => `cidname/${100_000 + index},Jo Smith,\n`,
    )
    const csv = `key,value,expires\n${rows.join('')}`

    expect(await cli(['db', 'import', '-', ...remoteFlags], csv)).toMatchObject({
      out: 'imported 40,000 values\n',
    })
    expect(await cli(['db', 'export', ...remoteFlags])).toEqual({
      code: 0,
      out: csv,
      err: '',
    })
  })

  test.concurrent.for([
    ['stalls', httpToken, 1, 408],
    ['is refused and never ends', 'wrong', 100_000, 401],
  ] as const)('closes an upload that %s', async ([, token, bytes, status]) => {
    await using served = await NodeWithApi.start('pbx1')
    const socket = connectTo(served)
    const closed = once(socket, 'close')
    socket.write(
      `POST /api/v1/db HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer ${token}\r\nContent-Type: application/json\r\nContent-Length: 9000000\r\n\r\n`,
    )
    socket.write(' '.repeat(bytes))

    expect(String(await once(socket, 'data'))).toContain(`HTTP/1.1 ${status}`)
    await closed
  })

  test.concurrent.for([
    ['before', ''],
    ['within', 'HTTP/1.1 200 OK\r\nlampfield-api: 2\r\nContent-Length: 100\r\n\r\n['],
  ] as const)('reports silence %s a response as a timeout', async ([, sent], t) => {
    const address = await listen(t, (socket) => socket.resume().write(sent))
    expect((await cli(['members', '--node', address])).err).toContain('timeout after 5 s')
  })
})
