/**
 * Looks up host names with the resolver of the system, so that `/etc/hosts`, search domains and
 * `nsswitch.conf` apply. `dns.lookup` cannot be cancelled: while a name server is silent, it
 * occupies the thread pool of the application and keeps the process alive. So `getent` does the
 * work in a child process, where the system has it.
 */
import { execFile } from 'node:child_process'
import { lookup } from 'node:dns/promises'
import { existsSync } from 'node:fs'
import { isIP } from 'node:net'
import { promisify } from 'node:util'

const getent = '/usr/bin/getent'

/**
 * The IP addresses of a name. Rejects if it has none. The resolver has its own timeouts, such as 5
 * s for a name server that is dead.
 */
export async function resolveName(name: string, signal: AbortSignal): Promise<string[]> {
  signal.throwIfAborted()
  // `getent` leaves out a family in which no card has an address, also for loopback.
  if (name === 'localhost') return ['127.0.0.1', '::1']
  if (name.startsWith('-')) throw new Error(`${name} is not a host name`)
  if (!existsSync(getent)) return (await lookup(name, { all: true })).map(({ address }) => address)
  const { stdout } = await promisify(execFile)(getent, ['ahosts', name], {
    signal,
    killSignal: 'SIGKILL',
  })
  return [...new Set(stdout.match(/^\S+/gm))].filter((address) => isIP(address) > 0)
}
