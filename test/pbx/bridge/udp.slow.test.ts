/**
 * Tests whom the real SIP socket takes for Asterisk. These tests bind further loopback addresses, and
 * need the owners of sockets, so they run only on Linux.
 */
import { execFile } from 'node:child_process'
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { promisify } from 'node:util'
import { describe, expect, test } from 'vitest'
import { readLocalSockets } from '../../../src/pbx/bridge/sip/local-sockets.ts'
import { startServers } from '../../support/bridge/bridged-server.ts'
import { hasPrerequisites } from '../../support/machine.ts'

const isLinux = process.platform === 'linux'

describe.runIf(isLinux)('the real SIP socket', () => {
  test("accepts another port of Asterisk's user, but no other host", async (t) => {
    const [server] = await startServers(t, 1)
    for (const host of ['127.0.0.9', '127.0.0.1']) {
      const socket = createSocket('udp4').bind(0, host)
      t.onTestFinished(() => void socket.close())
      socket.send('hello', server.settings.sipListen.port, '127.0.0.1')
    }

    await expect
      .poll(() => server.bridge.counts())
      .toMatchObject({ asterisk_refused: 1, asterisk_malformed: 1 })
  })

  test.runIf(hasPrerequisites('root')).for(['runs', 'is stopped'])(
    'ignores another user while Asterisk %s',
    async (state, t) => {
      const [server] = await startServers(t, 1)
      if (state === 'is stopped') server.asterisk.kill()
      const script = `process.setuid(4242)
        dgram.createSocket('udp4').send('hello', ${server.settings.sipListen.port}, '127.0.0.1')
        setTimeout(process.exit, 200)`
      await promisify(execFile)(process.execPath, ['-e', script])

      await expect
        .poll(() => server.bridge.counts())
        .toMatchObject({ asterisk_refused: 1, asterisk_malformed: 0 })
    },
  )
})

describe.runIf(isLinux)('the owner of a local socket', () => {
  test.for([
    ['udp4', '127.0.0.9', '127.0.0.9', '127.0.0.1'],
    ['udp4', '0.0.0.0', '127.0.0.9', '::1'],
    ['udp6', '::1', '::1', '127.0.0.1'],
  ] as const)(
    'of type %s at %s is found at %s, and not at %s',
    async ([type, bound, host, other], t) => {
      const socket = createSocket(type).bind(0, bound)
      t.onTestFinished(() => void socket.close())
      await once(socket, 'listening')
      const { port } = socket.address()
      const sockets = readLocalSockets()

      expect(sockets.ownerOf({ host, port })).toBe(process.getuid?.())
      expect(sockets.ownerOf({ host: other, port })).toBeUndefined()
    },
  )
})
