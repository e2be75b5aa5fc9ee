/**
 * An injectable interface to UDP, over which the node exchanges SIP messages with Asterisk. Tests
 * replace it with a simulated network that runs on a fake clock.
 */
import { createSocket } from 'node:dgram'
import { isIPv6 } from 'node:net'
import type { Address } from '../settings.ts'
import { readLocalSockets, type LocalSockets } from './local-sockets.ts'

export interface Udp {
  /** Opens a socket bound to `address`. Rejects if the address cannot be used. */
  bind(
    address: Address,
    onDatagram: (data: Buffer, from: Address) => void,
    onError: (error: Error) => void,
  ): Promise<UdpSocket>
  /** Tests from the local address `host` whether the UDP port `to` is closed (nothing listens). */
  isPortClosed(host: string, to: Address): Promise<boolean>
  readLocalSockets(): LocalSockets
}

export interface UdpSocket {
  send(text: string, to: Address): void
  close(): void
}

/**
 * How long to wait for an ICMP "port unreachable" error. The kernel reports a closed local port
 * immediately, so a short wait is enough.
 */
const icmpTimeoutMs = 100

export const systemUdp: Udp = {
  async bind({ host, port }, onDatagram, onError) {
    const family = isIPv6(host) ? 6 : 4
    // Bypass the default lookup. Node.js would otherwise resolve even an IP address asynchronously,
    // which delays every send.
    const socket = createSocket({
      type: `udp${family}`,
      lookup: (name, _options, callback) => callback(null, name, family),
    })
    await new Promise<void>((resolve, reject) =>
      socket.once('error', reject).bind(port, host, resolve),
    )
    socket.removeAllListeners('error').on('error', onError)
    socket.on('message', (data, from) => {
      // UDP allows the source port 0, but no response can be sent to it.
      if (from.port !== 0) onDatagram(data, { host: from.address, port: from.port })
    })
    return { send: (text, to) => socket.send(text, to.port, to.host), close: () => socket.close() }
  },

  isPortClosed: (host, to) =>
    new Promise((resolve) => {
      const socket = createSocket(isIPv6(host) ? 'udp6' : 'udp4')
      let timer: NodeJS.Timeout | undefined
      const finish = (isClosed: boolean): void => {
        clearTimeout(timer)
        // Ignore any ICMP error that arrives after the result has been decided.
        socket.removeAllListeners('error').on('error', () => {})
        socket.close()
        resolve(isClosed)
      }
      // ECONNREFUSED means that the port is closed. The socket is connected below, because only a
      // connected UDP socket gets that error. The other two codes occur when Asterisk's address is
      // a floating IP that has moved to another server, and so cannot be reached from loopback.
      socket.once('error', ({ code = '' }: NodeJS.ErrnoException) =>
        finish(['ECONNREFUSED', 'EINVAL', 'ENETUNREACH'].includes(code)),
      )
      socket.once('connect', () => {
        timer = setTimeout(() => finish(false), icmpTimeoutMs)
        // Probe with an empty line, which Asterisk ignores.
        socket.send('\r\n\r\n')
      })
      socket.bind(0, host, () => socket.connect(to.port, to.host))
    }),

  readLocalSockets,
}
