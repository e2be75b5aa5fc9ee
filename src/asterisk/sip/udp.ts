/** The port for UDP. Tests replace it, so that whole servers run in virtual time. */
import { createSocket } from 'node:dgram'
import { isIPv6 } from 'node:net'
import type { Address } from '../settings.ts'

export interface Udp {
  /** Rejects if the address cannot be used. */
  bind(
    address: Address,
    onDatagram: (data: Buffer, from: Address) => void,
    onError: (error: Error) => void,
  ): Promise<UdpSocket>
  /** Whether no program receives what this host sends to the address. */
  isPortClosed(host: string, to: Address): Promise<boolean>
}

export interface UdpSocket {
  send(text: string, to: Address): void
  close(): void
}

/** The kernel reports at once that a local port is closed. */
const icmpTimeoutMs = 100

export const systemUdp: Udp = {
  async bind({ host, port }, onDatagram, onError) {
    const family = isIPv6(host) ? 6 : 4
    // Without this option Node.js looks up even an IP address, and sends later than it is told to.
    const socket = createSocket({
      type: `udp${family}`,
      lookup: (name, _options, callback) => callback(null, name, family),
    })
    await new Promise<void>((resolve, reject) =>
      socket.once('error', reject).bind(port, host, resolve),
    )
    socket.removeAllListeners('error').on('error', onError)
    socket.on('message', (data, from) => onDatagram(data, { host: from.address, port: from.port }))
    return { send: (text, to) => socket.send(text, to.port, to.host), close: () => socket.close() }
  },

  isPortClosed: (host, to) =>
    new Promise((resolve) => {
      const socket = createSocket(isIPv6(host) ? 'udp6' : 'udp4')
      let timer: NodeJS.Timeout | undefined
      const finish = (isClosed: boolean): void => {
        clearTimeout(timer)
        // An ICMP error can still arrive, and does not change the result.
        socket.removeAllListeners('error').on('error', () => {})
        socket.close()
        resolve(isClosed)
      }
      // Only a connected socket hears of a closed port. From loopback it cannot connect with a
      // floating address that another server has now.
      socket.once('error', ({ code = '' }: NodeJS.ErrnoException) =>
        finish(['ECONNREFUSED', 'EINVAL', 'ENETUNREACH'].includes(code)),
      )
      socket.once('connect', () => {
        timer = setTimeout(() => finish(false), icmpTimeoutMs)
        // Asterisk ignores an empty line.
        socket.send('\r\n\r\n')
      })
      socket.bind(0, host, () => socket.connect(to.port, to.host))
    }),
}
