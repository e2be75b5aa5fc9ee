/**
 * Probes another host's TCP port. The result helps to detect a crashed node, and to explain a failed
 * handshake. A Lampfield node leaves a silent connection open, because it waits for the first bytes.
 */
import { connect } from 'node:net'
import { onAbort } from '../basics/abort.ts'
import { hostOf, portOf } from '../network/address.ts'

export type PortProbeResult = 'refused' | 'unreachable' | 'closed' | 'open'

/**
 * Connects to a port and reports what happens. The result is `open` if the port accepts within
 * `responseTimeoutMs` and then holds the connection for `holdMs`, and `closed` if it hangs up
 * sooner. Aborting the signal yields `unreachable`. With `hangsUp`, the probe closes its own
 * direction at once, so that a running node hangs up too.
 */
export function probePort(
  address: string,
  responseTimeoutMs: number,
  holdMs: number,
  signal: AbortSignal,
  { hangsUp = false } = {},
): Promise<PortProbeResult> {
  return new Promise((resolve) => {
    const socket = connect({
      host: hostOf(address),
      port: portOf(address),
      timeout: responseTimeoutMs,
    })
    let isAccepted = false

    const settle = (result: PortProbeResult): void => {
      resolve(result)
      stopListening()
      socket.destroy()
    }

    // Discard any reply, or the socket would not notice that the other side has hung up.
    socket.resume()
    socket.on('connect', () => {
      isAccepted = true
      socket.setTimeout(Math.max(1, holdMs))
      if (hangsUp) socket.end()
    })
    socket.on('timeout', () => settle(isAccepted ? 'open' : 'unreachable'))
    socket.on('error', ({ code }: NodeJS.ErrnoException) => {
      if (!isAccepted) settle(code === 'ECONNREFUSED' ? 'refused' : 'unreachable')
    })
    socket.on('close', () => settle('closed'))
    const stopListening = onAbort(signal, () => {
      resolve('unreachable')
      socket.destroy()
    })
  })
}
