/** Tests the UDP addresses of this machine. */
import { createSocket, type RemoteInfo } from 'node:dgram'
import { once } from 'node:events'
import { isIPv6 } from 'node:net'
import type { Address } from '../../../asterisk/settings.ts'

/** A local packet arrives at once, unless a firewall drops it. */
const arrivalTimeoutMs = 1000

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

/**
 * Sends a packet between two sockets of its own on these IPv4 addresses, and returns the address
 * from which it arrives. Undefined if it cannot be sent or does not arrive.
 */
export async function probeSourceAddress(from: string, to: string): Promise<string | undefined> {
  const sender = createSocket('udp4')
  const receiver = createSocket('udp4')
  try {
    await once(sender.bind(0, from), 'listening')
    await once(receiver.bind(0, to), 'listening')

    sender.send('probe', receiver.address().port, to)
    const signal = AbortSignal.timeout(arrivalTimeoutMs)
    const [, source] = (await once(receiver, 'message', { signal })) as [Buffer, RemoteInfo]
    return source.address
  } catch (error) {
    const { name, syscall } = error as NodeJS.ErrnoException
    if (name === 'AbortError' || syscall === 'bind') return undefined
    throw error
  } finally {
    sender.close()
    receiver.close()
  }
}
