/** Tests the UDP addresses of this machine. */
import { createSocket } from 'node:dgram'
import { isIPv6 } from 'node:net'
import type { Address } from '../../../asterisk/settings.ts'

/** An address is `unavailable` if this machine does not have it, for example. */
export function probePort({ host, port }: Address): Promise<'free' | 'in-use' | 'unavailable'> {
  return new Promise((resolve) => {
    const socket = createSocket(isIPv6(host) ? 'udp6' : 'udp4')
    socket.once('error', ({ code }: NodeJS.ErrnoException) => {
      socket.close(() => resolve(code === 'EADDRINUSE' ? 'in-use' : 'unavailable'))
    })
    socket.bind(port, host, () => socket.close(() => resolve('free')))
  })
}
