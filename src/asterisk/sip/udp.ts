/**
 * What the bridge needs from its machine: UDP and some files. Tests replace both, so that whole
 * sites run in virtual time.
 */
import { createSocket } from 'node:dgram'
import { appendFile, readFile, rename, rm, writeFile } from 'node:fs/promises'
import { isIPv6 } from 'node:net'
import type { Address } from '../settings.ts'

export interface Udp {
  /** Rejects if the address cannot be used. */
  bind(
    address: Address,
    receive: (data: Buffer, from: Address) => void,
    failed: (error: Error) => void,
  ): Promise<UdpSocket>
  /** Whether no program receives what this host sends to the address. */
  isClosed(host: string, to: Address): Promise<boolean>
}

export interface UdpSocket {
  send(text: string, to: Address): void
  close(): void
}

export interface Files {
  /** Undefined if there is no such file. */
  read(path: string): Promise<string | undefined>
  append(path: string, text: string): Promise<void>
  /** A crash leaves the old text or the new one. */
  replace(path: string, text: string): Promise<void>
  remove(path: string): Promise<void>
}

/** A machine says at once that one of its own ports is closed. */
const answerMaxMs = 100

export const systemUdp: Udp = {
  async bind({ host, port }, receive, failed) {
    const family = isIPv6(host) ? 6 : 4
    // Without this option Node.js looks up even an IP address, and sends later than it is told to.
    const socket = createSocket({
      type: `udp${family}`,
      lookup: (name, _options, found) => found(null, name, family),
    })
    await new Promise<void>((resolve, reject) =>
      socket.once('error', reject).bind(port, host, resolve),
    )
    socket.removeAllListeners('error').on('error', failed)
    socket.on('message', (data, from) => receive(data, { host: from.address, port: from.port }))
    return { send: (text, to) => socket.send(text, to.port, to.host), close: () => socket.close() }
  },

  isClosed: (host, to) =>
    new Promise((resolve) => {
      const socket = createSocket(isIPv6(host) ? 'udp6' : 'udp4')
      let timer: NodeJS.Timeout | undefined
      const end = (isClosed: boolean): void => {
        clearTimeout(timer)
        socket.removeAllListeners('error').on('error', () => {})
        socket.close()
        resolve(isClosed)
      }
      // Only a connected socket hears of a closed port. From loopback it cannot connect with a
      // floating address that another server has now.
      socket.once('error', ({ code = '' }: NodeJS.ErrnoException) =>
        end(['ECONNREFUSED', 'EINVAL', 'ENETUNREACH'].includes(code)),
      )
      socket.once('connect', () => {
        timer = setTimeout(() => end(false), answerMaxMs)
        // Asterisk ignores an empty line.
        socket.send('\r\n\r\n')
      })
      socket.bind(0, host, () => socket.connect(to.port, to.host))
    }),
}

export const systemFiles: Files = {
  read: (path) =>
    readFile(path, 'utf8').catch((error: NodeJS.ErrnoException) => {
      if (error.code !== 'ENOENT') throw error
      return undefined
    }),
  append: (path, text) => appendFile(path, text, { mode: 0o600 }),
  async replace(path, text) {
    await writeFile(`${path}.new`, text, { mode: 0o600 })
    await rename(`${path}.new`, path)
  },
  remove: (path) => rm(path, { force: true }),
}
