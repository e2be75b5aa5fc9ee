/** Checks that a daemon outlives as many connections as a job makes each minute in four days. */
import { hash, randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, test, type TestContext } from 'vitest'
import { ApiClient } from '../../../src/app/api/client/client.ts'
import { portOf } from '../../../src/engine/network/address.ts'
import { cli, startNode } from '../../support/cli.ts'
import { makeTempDirectory } from '../../support/machine.ts'
import { read } from '../../support/manual-pages.ts'

const directory = makeTempDirectory()
const keyFile = join(directory, 'cluster.key')

/** Starts a daemon with the package's configuration, and the key that `lampfield invite` adds. */
async function startDaemon(t: TestContext, name: string, ...flags: string[]) {
  const conf = join(directory, `${name}.conf`)
  const packaged = read('src/packaging/lampfield.conf')
  writeFileSync(conf, packaged.replace('[general]', `[general]\nkey_file = ${keyFile}`))

  const data = join(directory, name)
  const daemon = await startNode(data, ['--config', conf, '--name', name, ...flags])
  t.onTestFinished(() => void daemon.process.kill('SIGKILL'))
  return { ...daemon, client: new ApiClient(data) }
}

/** Connects, exchanges the nonces as `PROTOCOL.md` specifies, and hangs up to save time. */
async function exchangeNonces(port: number, keyId: Uint8Array): Promise<void> {
  const socket = connect({ host: '127.0.0.1', port, noDelay: true })
  socket.write(keyId)
  const [nonce] = await once(socket, 'data', { signal: AbortSignal.timeout(30_000) })
  expect(nonce).toHaveLength(24)

  // The daemon may reset the connection, because the handshake does not follow.
  socket.on('error', () => {}).end(randomBytes(24))
  await new Promise((resolve) => socket.once('close', resolve))
}

test('a daemon with a cluster key shares states after 6,000 connections', async (t) => {
  await cli(['keygen', keyFile])
  const clusterKey = Buffer.from(readFileSync(keyFile, 'utf8').trim().split('\n').at(-1)!, 'hex')
  const keyId = hash('sha256', hash('sha256', clusterKey), 'buffer').subarray(0, 16)
  const old = await startDaemon(t, 'pbx1')
  const address = (await old.client.request('getNode')).addresses[0]!
  const neighbour = await startDaemon(t, 'pbx2', '--peer', address)

  for (let count = 0; count < 6000; count += 1) {
    await exchangeNonces(portOf(address), keyId).catch((cause: unknown) => {
      throw new Error(`connection ${count + 1} failed:\n${old.log().slice(-1000)}`, { cause })
    })
    // A node accepts 1,000 connections a second from one address.
    if (count % 10 === 0) await sleep(15)
  }

  const newcomer = await startDaemon(t, 'pbx3', '--peer', address)
  const clients = [old.client, neighbour.client, newcomer.client]
  for (const [index, client] of clients.entries()) {
    await client.request('setDeviceState', {
      key: `Custom:lamp${index}`,
      query: { deviceState: 'INUSE' },
    })
  }
  for (const client of clients) {
    await expect
      .poll(() => client.request('listDeviceStates', { query: { pattern: 'Custom:lamp*' } }))
      .toHaveLength(3)
  }
})
