/**
 * Tests what happens to running hooks and HTTP requests when the daemon stops, restarts or reloads.
 */
import { once } from 'node:events'
import { existsSync, mkdtempSync, writeFileSync } from 'node:fs'
import { request } from 'node:http'
import { join } from 'node:path'
import { describe, expect, test, vi, type TestContext } from 'vitest'
import { createNode } from '../../../src/index.ts'
import { cli, startNode } from '../../support/cli.ts'
import { fullTest } from '../../support/full-level.ts'
import { makeTempDirectory } from '../../support/machine.ts'
import { sleep, until } from '../../support/wait.ts'

const directory = makeTempDirectory()

function createServer(t: TestContext, hook = '') {
  const data = mkdtempSync(join(directory, 'data-'))
  const conf = join(data, 'lampfield.conf')
  writeFileSync(join(data, 'hook'), `#!/bin/sh\ncd ${data}\ntouch begun\n${hook}\n`, {
    mode: 0o755,
  })
  writeFileSync(conf, `[hooks]\non_change = ${data}/hook\n`)

  return {
    data,
    async start(...flags: string[]) {
      const daemon = await startNode(data, ['--config', conf, ...flags])
      t.onTestFinished(() => void daemon.process.kill('SIGKILL'))
      return daemon
    },
    async triggerHook() {
      await cli(['set', 'Custom:door', 'INUSE', '--data-dir', data])
      await until(() => existsSync(join(data, 'begun')))
    },
    /**
     * Starts a PUT request, and resolves once the daemon has its headers and is waiting for the
     * body.
     */
    async beginUpload() {
      const upload = request({
        socketPath: join(data, 'control.sock'),
        method: 'PUT',
        path: '/api/v1/db/desk/1',
        headers: { 'content-type': 'application/json', expect: '100-continue' },
      })
      await once(upload, 'continue')
      return upload
    },
  }
}

describe('a stop', () => {
  test('for a restart keeps the lamps on, and aborts a slow hook', async (t) => {
    await using other = createNode({ mdns: false, listen: ['127.0.0.1:0'] })
    await other.start()
    const server = createServer(t, 'sleep 9')
    const first = await server.start('--peer', other.addresses()[0]!)
    await other.settled()
    await server.triggerHook()
    await other.until(() => other.get('device_state', 'Custom:door'))

    expect(await first.stop('SIGUSR2')).toBe(0)
    expect(other.get('device_state', 'Custom:door')).toBe('INUSE')
    await expect.poll(first.log).toContain('Custom:door: it was killed because the node stopped')
  })

  fullTest('for a restart runs the aborted hook again afterwards', async (t) => {
    const server = createServer(t, 'mkdir first && sleep 9; touch finished-$4')
    const first = await server.start()
    await server.triggerHook()

    await first.stop('SIGUSR2')
    await server.start()
    await until(() => existsSync(join(server.data, 'finished-INUSE')))
  })

  fullTest('for a restart reports a state that reverted after its hook was aborted', async (t) => {
    const server = createServer(t, 'touch from-$3-to-$4; mkdir first && sleep 9')
    const first = await server.start()
    await server.triggerHook()
    await cli(['unset', 'Custom:door', '--data-dir', server.data])

    await first.stop('SIGUSR2')
    await server.start()
    await until(() => existsSync(join(server.data, 'from-INUSE-to-')))
  })

  test('leaves no frozen states in the cluster while a hook still runs', async (t) => {
    await using other = createNode({ mdns: false, listen: ['127.0.0.1:0'] })
    await other.start()
    const server = createServer(t, 'until [ -e dropped ]; do sleep 0.1; done; touch finished')
    const daemon = await server.start('--peer', other.addresses()[0]!)
    await server.triggerHook()
    await other.until(() => other.get('device_state', 'Custom:door'))

    const stopped = daemon.stop()
    await other.until(() => other.get('device_state', 'Custom:door') === undefined)
    writeFileSync(join(server.data, 'dropped'), '')
    await stopped
    expect(existsSync(join(server.data, 'finished'))).toBe(true)
  })

  test('aborts a slow hook', async (t) => {
    const server = createServer(t, 'sleep 20')
    const daemon = await server.start()
    await server.triggerHook()

    expect(await daemon.stop()).toBe(0)
    await expect.poll(daemon.log).toContain('Custom:door: it was killed because the node stopped')
  })

  test('is cut short if the user keeps pressing Ctrl-C', async (t) => {
    const server = createServer(t, 'sleep 9')
    const daemon = await server.start()
    await server.triggerHook()
    const timer = setInterval(() => daemon.process.kill('SIGINT'), 200)
    t.onTestFinished(() => clearInterval(timer))

    expect(await daemon.stop('SIGINT')).toBe(1)
  })

  test('lets a quick hook finish', async (t) => {
    const server = createServer(t, 'sleep 1; touch finished')
    const daemon = await server.start()
    await server.triggerHook()

    await daemon.stop()
    expect(existsSync(join(server.data, 'finished'))).toBe(true)
  })

  test('lets an HTTP request finish', async (t) => {
    const server = createServer(t)
    const daemon = await server.start()
    const upload = await server.beginUpload()

    const [[response], exitCode] = await Promise.all([
      once(upload, 'response'),
      daemon.stop(),
      sleep(500).then(() => upload.end('{"value":"5001"}')),
    ])
    expect(response.statusCode).toBe(204)
    expect(exitCode).toBe(0)
  })

  fullTest('logs an HTTP request that it aborts', async (t) => {
    const server = createServer(t)
    const daemon = await server.start()
    const upload = await server.beginUpload()

    await Promise.all([once(upload, 'error'), daemon.stop()])
    await expect
      .poll(daemon.log)
      .toContain('shutdown interrupted the request PUT /api/v1/db/desk/1')
  })
})

describe('a reload', () => {
  test('closes the event streams of a replaced token, and no others', async (t) => {
    const server = createServer(t)
    const replacedFile = join(server.data, 'token')
    const keptFile = join(server.data, 'read-token')
    writeFileSync(replacedFile, 'the-token-that-is-replaced', { mode: 0o600 })
    writeFileSync(keptFile, 'the-token-that-stays-valid', { mode: 0o600 })
    const tokens = ['--http-token-file', replacedFile, '--http-read-token-file', keptFile]
    const daemon = await server.start('--http', '127.0.0.1:0', ...tokens)
    const url = await vi.waitUntil(() => /http:\/\/[\d.:]+/.exec(daemon.log())?.[0], 60_000)
    const open = (token: string) =>
      fetch(`${url}/api/v1/events`, { headers: { authorization: `Bearer ${token}` } })
    const replaced = await open('the-token-that-is-replaced')
    const kept = await open('the-token-that-stays-valid')

    writeFileSync(replacedFile, 'the-token-that-is-new')
    daemon.process.kill('SIGHUP')
    await expect.poll(daemon.log).toContain('the configuration was reloaded')
    await server.triggerHook()
    await daemon.stop()

    await expect(replaced.text()).rejects.toThrow('terminated')
    expect(await kept.text()).toContain('Custom:door')
  })
})
