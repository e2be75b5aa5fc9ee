import { once } from 'node:events'
import { get, type IncomingMessage, type RequestListener } from 'node:http'
import { text } from 'node:stream/consumers'
import { describe, expect, test, type TestContext } from 'vitest'
import { HttpListener } from '../../../src/app/api/http-listener.ts'

/** Sends a request to `handle` with a shortened idle timeout, and returns the response body. */
async function requestFrom(t: TestContext, handle: RequestListener): Promise<string> {
  const listener = await HttpListener.open(
    (request, response) => {
      request.socket.setTimeout(10)
      handle(request, response)
    },
    { host: '127.0.0.1', port: 0 },
    'address-unusable',
  )
  t.onTestFinished(async () => void (await listener.close()))

  const request = get({ host: '127.0.0.1', port: listener.address.port, agent: false })
  const [response] = await once(request, 'response')
  return text(response as IncomingMessage)
}

describe('the idle timeout of the HTTP server', () => {
  test('spares a request that is waiting for its turn, such as a queued import', async (t) => {
    const body = requestFrom(t, ({ socket }, response) => {
      socket.once('timeout', () => setImmediate(() => response.end('imported')))
    })

    expect(await body).toBe('imported')
  })

  test('still closes a connection whose response stalls after such a wait', async (t) => {
    const body = requestFrom(t, ({ socket }, response) => {
      socket.once('timeout', () => setImmediate(() => response.write('the first half')))
    })

    await expect(body).rejects.toThrow('aborted')
  })
})
