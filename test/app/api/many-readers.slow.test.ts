/** Checks that open web UIs leave room for the dialplan, the probes and the command line. */
import { once } from 'node:events'
import { Agent, get, type IncomingMessage, type RequestOptions } from 'node:http'
import { text } from 'node:stream/consumers'
import { describe, expect, onTestFinished, test } from 'vitest'
import { controlSocketPath } from '../../../src/app/api/client/control-socket.ts'
import { systemClock, type Clock } from '../../../src/engine/basics/clock.ts'
import { NodeWithApi } from '../../support/served-node.ts'
import { tokenHeader } from '../../support/http-token.ts'

async function open(url: string, options: RequestOptions = {}): Promise<IncomingMessage> {
  const [response] = await once(
    get(url, { agent: false, headers: tokenHeader, ...options }),
    'response',
  )
  onTestFinished(() => void response.destroy())
  return response
}

describe('beside many open web UIs', () => {
  test('the dialplan and the probes still get a connection', async () => {
    await using served = await NodeWithApi.start('alpha')
    await served.node.set('shared_db', 'desk/1', '5001')

    // Each agent holds its connection for as long as the daemon allows, as a browser does.
    let keptAlive = 0
    for (let count = 0; count < 1100; count += 1) {
      const agent = new Agent({ keepAlive: true })
      onTestFinished(() => agent.destroy())
      const response = await open(`${served.url}/api/v1/logLevel`, { agent })
      await text(response)
      if (response.headers.connection === 'keep-alive') keptAlive += 1
    }

    expect(keptAlive).toBeGreaterThanOrEqual(512)
    expect(await text(await open(`${served.url}/db/desk/1`))).toBe('5001')
    expect((await open(`${served.url}/healthz`)).statusCode).toBe(200)
  })

  test('only TCP refuses further event streams, and the control socket has its own', async () => {
    await using served = await NodeWithApi.start('alpha')
    const url = `${served.url}/api/v1/events`
    const statusesOf = async (options: RequestOptions): Promise<unknown[]> => {
      const statuses = []
      while (statuses.length < 65) statuses.push((await open(url, options)).statusCode)
      return statuses
    }
    const expected = [...Array.from({ length: 64 }, () => 200), 507]

    expect(await statusesOf({})).toEqual(expected)
    expect(await text(await open(url))).toContain('64 event streams are open')
    expect(await statusesOf({ socketPath: controlSocketPath(served.directory) })).toEqual(expected)
  })
})

test('a reader that has gone leaves no timer behind', async () => {
  const timers = new Set<() => void>()
  const clock: Clock = {
    ...systemClock,
    after(_delayMs, task) {
      timers.add(task)
      return () => timers.delete(task)
    },
  }
  await using served = await NodeWithApi.start('alpha', [], { clock })
  const stream = await open(`${served.url}/api/v1/events?types=change`)
  await expect.poll(() => timers.size).toBe(1)

  stream.destroy()

  await expect.poll(() => timers.size).toBe(0)
})
