/** This test binds a second loopback address (127.0.0.9), which only Linux allows by default. */
import { createSocket } from 'node:dgram'
import { describe, expect, test } from 'vitest'
import { startServers } from '../../support/bridge/bridged-server.ts'

describe('the real SIP socket', () => {
  test("distinguishes datagrams from Asterisk's host from those of other hosts", async (t) => {
    const [server] = await startServers(t, 1)
    for (const host of ['127.0.0.9', '127.0.0.1']) {
      const socket = createSocket('udp4').bind(0, host)
      socket.send('hello', server.settings.sipListen.port, '127.0.0.1', () => socket.close())
    }

    await expect
      .poll(() => server.bridge.counts())
      .toMatchObject({ asterisk_refused: 1, asterisk_malformed: 1 })
  })
})
