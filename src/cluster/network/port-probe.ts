/**
 * Finds out what a TCP port does with a connection that sends nothing. A node waits for the
 * handshake.
 */
import { connect } from 'node:net'
import { onAbort } from '../environment.ts'

export type PortAnswer = 'refused' | 'unreachable' | 'closed' | 'open'

/**
 * The port has `responseMs` to accept. It is `open` if it then holds the connection for `holdMs`,
 * and `unreachable` once the signal is aborted.
 */
export function probePort(
  address: string,
  responseMs: number,
  holdMs: number,
  signal: AbortSignal,
): Promise<PortAnswer> {
  const [, , host, , port] = address.split('/')
  return new Promise((resolve) => {
    const socket = connect({ host: host!, port: Number(port), timeout: responseMs })
    const ended = new AbortController()
    let isAccepted = false
    const end = (answer: PortAnswer): void => {
      resolve(answer)
      ended.abort()
      socket.destroy()
    }
    socket.resume()
    socket.on('connect', () => {
      isAccepted = true
      socket.setTimeout(Math.max(1, holdMs))
    })
    socket.on('timeout', () => end(isAccepted ? 'open' : 'unreachable'))
    socket.on(
      'error',
      ({ code }: NodeJS.ErrnoException) =>
        isAccepted || end(code === 'ECONNREFUSED' ? 'refused' : 'unreachable'),
    )
    socket.on('close', () => end('closed'))
    onAbort(signal, ended.signal, () => end('unreachable'))
  })
}
