import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { rmSync, writeFileSync } from 'node:fs'
import { get, type IncomingMessage } from 'node:http'
import { connect, type Socket } from 'node:net'
import { createInterface } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'
import { acceptsConnections } from '../harness/control-socket.ts'
import type { ValueListener, ParticipantOptions, Product, Publish } from './product.ts'

type StreamEvent =
  | { readonly type: 'change'; readonly key: string; readonly after?: string | null }
  | { readonly type: 'snapshot'; readonly values: readonly { key: string; value: string }[] }
  | { readonly type: 'reset' | 'end' }

/**
 * Benchmark adapter for the Lampfield daemon (`lampfield start`). The daemon is a separate process,
 * and the worker is an HTTP client on its control socket.
 */
export const lampfieldDaemon: Product = {
  encryption: 'cluster key, noise',
  storedBy: 'every node',
  supportsBursts: true,
  reportsFailure: true,

  async join(participant, onValue) {
    const socketPath = await startDaemon(participant)
    await subscribe(socketPath, onValue)
    return createPublisher(socketPath)
  },
}

/**
 * Starts the daemon and returns the path of its control socket. The daemon is in the worker's
 * process group, so it is killed with the worker.
 */
async function startDaemon({
  number,
  addresses,
  backupAddresses = [],
  directory,
  executable,
  daemonEnvironment,
  mdns,
}: ParticipantOptions): Promise<string> {
  const configuration = `${directory}/lampfield.conf`
  const settings = ['[general]', `name = node${number}`, 'key_file = key', 'log_level = error']
  if (mdns === false) settings.push('mdns = no')
  const peers = [...addresses.slice(0, number), ...backupAddresses.slice(0, number)]
  if (mdns !== true) settings.push(...peers.map((peer) => `peer = ${peer}`))
  writeFileSync(configuration, `${settings.join('\n')}\n`)
  writeFileSync(`${directory}/key`, '01'.repeat(32), { mode: 0o600 })

  // Remove the socket of a killed daemon, so that only the new daemon can accept a connection.
  const socketPath = `${directory}/control.sock`
  rmSync(socketPath, { force: true })

  const daemon = spawn(process.execPath, [executable, 'start', '--config', configuration], {
    env: { ...daemonEnvironment, PATH: process.env['PATH'], LAMPFIELD_DATA_DIR: directory },
    stdio: ['ignore', 'ignore', 'inherit'],
  })
  while (!(await acceptsConnections(socketPath))) {
    const status = daemon.exitCode ?? daemon.signalCode
    if (status !== null) throw new Error(`the daemon exited with ${status}`)
    await sleep(50)
  }
  return socketPath
}

async function subscribe(socketPath: string, onValue: ValueListener): Promise<void> {
  const path = '/api/v1/events?types=change&channel=device_state&snapshot=true&gatherMs=0'
  const [events] = (await once(get({ socketPath, path }), 'response')) as [IncomingMessage]
  if (events.statusCode !== 200) throw new Error(`GET ${path} returned ${events.statusCode}`)

  createInterface(events).on('line', (line) => {
    if (!line.startsWith('data: ')) return

    const event = JSON.parse(line.slice('data: '.length)) as StreamEvent
    if (event.type === 'change') onValue(event.key, event.after ?? undefined)
    if (event.type === 'snapshot') {
      for (const { key, value } of event.values) onValue(key, value)
    }
  })
}

/**
 * Returns a function that publishes each change as a pipelined HTTP request. It writes to a raw
 * socket, because the HTTP client of Node.js would wait for each response.
 */
function createPublisher(socketPath: string): Publish {
  let socket: Socket | undefined

  return (key, value) => {
    // Reconnect if necessary, because the daemon closes idle connections.
    if (socket?.writable !== true) socket = connect(socketPath).resume()

    const path = `/api/v1/deviceStates/${key}?deviceState=${value}`
    socket.write(`PUT ${path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: 0\r\n\r\n`)
  }
}
